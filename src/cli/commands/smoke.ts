import { randomUUID } from "node:crypto";
import type { Command } from "commander";
import { pause, ProglogError } from "#base";
import type { Client, ServerListing } from "#clients/node";
import { addClientOptions, connectTo, wholeNumber } from "../client-options.ts";
import type { ClientOptions } from "../client-options.ts";
import * as baseLimits from "../../base/limits.ts";
import { table } from "../output/table.ts";
import type { Context, Run } from "../run.ts";

interface SmokeOptions extends ClientOptions {
  readonly servers?: number;
  readonly records: number;
}

/** The result for one server. */
type Found = ServerListing & { readonly records: number; readonly seconds: number };

const HEADINGS = ["id", "rpc address", "leads", "records read back", "seconds"];

/** Tests a deployment from outside: appends records, and reads them from each server. */
export function define(command: Command, run: Run): void {
  addClientOptions(command);
  command
    .option(
      "--servers <number>",
      "number of servers that the cluster must have (default: any)",
      wholeNumber(1),
    )
    .option("--records <number>", "number of records to append and read back", wholeNumber(1), 10)
    .option("--json", "print one JSON object for each server")
    .addHelpText(
      "after",
      "\nThe records are appended to the default topic and are not deleted afterwards.",
    )
    .action((options: SmokeOptions) => run(options, (context) => smoke(context, options)));
}

async function smoke(context: Context, options: SmokeOptions): Promise<void> {
  const { out, json, signal } = context;
  await using client = connectTo(context, options);
  const servers = await untilComplete(client, options, signal);
  const written = new Map<number, Buffer>();
  for (let at = 0; at < options.records; at++) {
    const value = Buffer.from(`smoke ${randomUUID()} ${at}`);
    const { offset } = await client.produce({ value }, { signal });
    written.set(offset, value);
  }
  const found: Found[] = [];
  for (const server of servers) {
    const started = performance.now();
    await readBack(context, options, server, written);
    const seconds = (performance.now() - started) / 1_000;
    found.push({ ...server, records: written.size, seconds });
  }
  if (json) for (const each of found) out.json(each);
  else out.line(table([HEADINGS, ...found.map(row)]));
}

/**
 * Waits up to `--timeout` until the cluster lists all expected servers with their addresses. The servers of a new
 * cluster need time to join.
 */
async function untilComplete(
  client: Client,
  { servers: wanted, timeout }: SmokeOptions,
  signal: AbortSignal,
): Promise<readonly ServerListing[]> {
  const deadlineMs = Date.now() + 1_000 * timeout;
  for (;;) {
    const { servers } = await client.servers({ signal });
    const missing = missingOf(servers, wanted);
    if (missing === undefined) return servers;
    if (Date.now() > deadlineMs) {
      const ids = servers.map(({ id }) => id).join(", ");
      const sentence = `the cluster has ${servers.length} ${servers.length === 1 ? "server" : "servers"} (${ids}), ${missing}`;
      throw new ProglogError("UNAVAILABLE", sentence);
    }
    await pause(baseLimits.retryDelayMsMax, signal);
  }
}

/** Describes why the cluster is not ready yet; undefined if it is ready. */
function missingOf(
  servers: readonly ServerListing[],
  wanted: number | undefined,
): string | undefined {
  if (!servers.some(({ isLeader }) => isLeader)) return "but no leader";
  if (wanted !== undefined && servers.length !== wanted) return `but ${wanted} are expected`;
  // A newly started server lists all voters, but their addresses are empty until it learns them through gossip.
  const lost = servers.find(({ rpcAddress }) => rpcAddress === "");
  return lost === undefined ? undefined : `but the address of ${lost.id} is not known yet`;
}

/** Reads the records from this server only, not from others of the cluster. */
async function readBack(
  context: Context,
  options: SmokeOptions,
  { id, rpcAddress }: ServerListing,
  written: ReadonlyMap<number, Buffer>,
): Promise<void> {
  const { signal } = context;
  await using client = connectTo(context, options, `dns:${rpcAddress}`);
  for (const [offset, sent] of written) {
    const { value } = await client.read(offset, { minOffset: offset, signal });
    if (sent.equals(value ?? Buffer.alloc(0))) continue;
    throw new ProglogError(
      "DATA_LOSS",
      `the record that ${id} returned for offset ${offset} differs from the one that was appended`,
    );
  }
}

function row({ id, rpcAddress, isLeader, records, seconds }: Found): string[] {
  return [id, rpcAddress, isLeader ? "yes" : "no", String(records), seconds.toFixed(2)];
}
