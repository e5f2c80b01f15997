import type { Command } from "commander";
import { IpcClient, parseAddress } from "#agent";
import type { IpcMember } from "#agent";
import { formatAddress, misconfigured, ProglogError } from "#base";
import { timeoutOption } from "../client-options.ts";
import * as baseLimits from "../../base/limits.ts";
import { table } from "../output/table.ts";
import type { CommonOptions, Context, Run } from "../run.ts";
import { variable } from "../user-input.ts";

interface MembersOptions extends CommonOptions {
  readonly serfRpcAddr?: string;
  readonly serfRpcAuth?: string;
  readonly timeout: number;
}

interface EventOptions extends MembersOptions {
  readonly coalesce: boolean;
}

/** The RPC address that Serf's command-line tools use by default. */
const ADDRESS = "127.0.0.1:7373";
const HEADINGS = ["name", "address", "status", "tags"];

export function define(command: Command, run: Run): void {
  addOptions(command)
    .option("--json", "print one JSON object for each member")
    .action((options: MembersOptions) =>
      run(options, async (context) => {
        await using client = await connectTo(context, options);
        const members = (await client.members()).map(fieldsOf);
        if (context.json) for (const member of members) context.out.json(member);
        else context.out.line(table([HEADINGS, ...members.map(row)]));
      }),
    );
  const event = command
    .command("event")
    .description("send a user event to all members")
    .argument("<name>", "name of the event")
    .argument(
      "[payload]",
      `event payload; together with the name, at most ${baseLimits.gossipEventBytesMax} bytes`,
      "",
    )
    .option("--no-coalesce", "deliver each event, even if several have the same name");
  addOptions(event).action(
    async (name: string, payload: string, _options: unknown, self: Command) => {
      const options = self.optsWithGlobals<EventOptions>();
      await run(options, async (context) => {
        await using client = await connectTo(context, options);
        await client.event(name, Buffer.from(payload), options.coalesce);
      });
    },
  );
}

function addOptions(command: Command): Command {
  return command
    .option(
      "--serf-rpc-addr <host:port>",
      `the server's Serf RPC address (default: PROGLOG_SERF_RPC_ADDR, else ${ADDRESS})`,
    )
    .option(
      "--serf-rpc-auth <token>",
      "the server's Serf RPC token (default: PROGLOG_SERF_RPC_AUTH)",
    )
    .addOption(timeoutOption());
}

async function connectTo({ env }: Context, options: MembersOptions): Promise<IpcClient> {
  const serfRpcAuth =
    options.serfRpcAuth ?? variable(env, "PROGLOG_SERF_RPC_AUTH", { isSecret: true });
  const given = options.serfRpcAddr ?? variable(env, "PROGLOG_SERF_RPC_ADDR") ?? "";
  const address = given === "" ? ADDRESS : given;
  const at = parseAddress(address);
  if (at === undefined) {
    throw misconfigured(`--serf-rpc-addr ${address} is not an address: use host:port`);
  }
  try {
    const timeoutMs = 1_000 * options.timeout;
    return await IpcClient.connect({ ...at, authKey: serfRpcAuth, timeoutMs });
  } catch (error) {
    const { code, message } = ProglogError.from(error);
    if (code !== "UNAVAILABLE") throw error;
    const sentence = `${message} (start the server with --serf-rpc-addr ${address})`;
    throw new ProglogError(code, sentence, { cause: error });
  }
}

/** A member as `--json` prints it. */
function fieldsOf({ name, host, port, status, tags }: IpcMember) {
  return { name, address: formatAddress(host, port), status, tags };
}

function row({ name, address, status, tags }: ReturnType<typeof fieldsOf>): string[] {
  const pairs = Object.entries(tags).map(([key, value]) => `${key}=${value}`);
  return [name, address, status, pairs.sort().join(",") || "-"];
}
