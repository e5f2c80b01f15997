import type { Command } from "commander";
import { clientListGaps, limits } from "#base";
import type { ListedClient } from "#base";
import { addClientOptions, wholeNumber } from "../client-options.ts";
import type { ClientOptions } from "../client-options.ts";
import { clientOf } from "../operator.ts";
import { NONE } from "../output/group-text.ts";
import { nameCell } from "../output/name-cell.ts";
import { notice } from "../output/notice.ts";
import { table } from "../output/table.ts";
import { rateInWords } from "../output/words.ts";
import type { Run } from "../run.ts";

const HEADINGS = [
  ...["principal", "client id", "host", "software", "connections", "requests/s", "in", "out"],
  ...["waiting", "throttled", "quota", "topics"],
];
/** The number of hosts, libraries or topics in one cell. */
const NAMES_SHOWN = 2;

interface ClientsOptions extends ClientOptions {
  readonly limit: number;
}

export function define(command: Command, run: Run): void {
  addClientOptions(command);
  command
    .option(
      "--limit <count>",
      "maximum number of clients",
      wholeNumber(1, limits.listedClientsMax),
      20,
    )
    .option("--json", "print one JSON object, which also has the totals")
    .addHelpText(
      "after",
      '\nThe figures are averages over about ten seconds, summed over all servers. "waiting" is the time\n' +
        'that appends wait for their response, and "throttled" the delay caused by a quota, both per second.\n' +
        "To limit a client, pass its principal as --user, or its id as --client-id, to proglog quota set.\n" +
        "With an ACL, this command requires the monitor permission.",
    )
    .action((options: ClientsOptions) =>
      run(options, async (context) => {
        await using cluster = clientOf(context, options);
        const { limit } = options;
        const list = await cluster.ask("ListClients", { limit }, { signal: context.signal });
        const rows = list.clients.map(rowOf);
        context.print(list, rows.length > 0 ? table([HEADINGS, ...rows]) : "there are no clients");
        for (const gap of clientListGaps(list)) notice(context, gap);
      }),
    );
}

function rowOf(client: ListedClient): string[] {
  const { principal, clientId, hosts, software, connections, perSecond, topics } = client;
  const quotas = [
    ...(client.producerByteRate ? [`${rateInWords(client.producerByteRate)} in`] : []),
    ...(client.consumerByteRate ? [`${rateInWords(client.consumerByteRate)} out`] : []),
  ];
  return [
    // The name by which `proglog quota set --user` selects clients that have not authenticated.
    nameCell(principal || "anonymous"),
    ...[nameCell(clientId), some(hosts), some(software), String(connections)],
    perSecond.requests.toFixed(1),
    ...[perSecond.bytesIn, perSecond.bytesOut].map(rateInWords),
    ...[perSecond.waitedMs, perSecond.throttledMs].map((ms) => `${Math.round(ms)} ms/s`),
    ...[some(quotas), some(topics.map(({ topic }) => topic))],
  ];
}

function some(names: readonly string[]): string {
  const shown = names.slice(0, NAMES_SHOWN).join(", ") || NONE;
  return names.length > NAMES_SHOWN ? `${shown}, ...` : shown;
}
