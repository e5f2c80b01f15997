import type { Command } from "commander";
import type { ServerListing } from "#clients/node";
import { addClientOptions, connectTo } from "../client-options.ts";
import type { ClientOptions } from "../client-options.ts";
import { serverTable } from "../output/table.ts";
import type { Run } from "../run.ts";

const HEADINGS = ["id", "rpc address", "http address", "role", "leads", "next offset", "fsync"];

export function define(command: Command, run: Run): void {
  addClientOptions(command);
  command.option("--json", "print one JSON object").action((options: ClientOptions) =>
    run(options, async (context) => {
      await using client = connectTo(context, options);
      const listings = await client.servers({ signal: context.signal });
      context.print(listings, serverTable(HEADINGS, listings.servers, row));
    }),
  );
}

function row(server: ServerListing): string[] {
  return [
    server.id,
    server.rpcAddress,
    server.httpAddress || "-",
    server.role,
    server.isLeader ? "yes" : "no",
    server.highWatermark === undefined ? "-" : String(server.highWatermark),
    server.fsyncRelaxed ? "relaxed" : "always",
  ];
}
