import type { VNode } from "preact";
import { printable } from "../../base/index.ts";
import type { MemberStatus, ServerStatus } from "../../browser/index.ts";
import {
  Badge,
  Card,
  type Column,
  formatAge,
  formatCount,
  None,
  plural,
  Problem,
  Table,
} from "../kit/index.ts";
import * as limits from "../limits.ts";
import { usePoll } from "../state/poll.ts";
import { log } from "../state/server.ts";

type Listed = Pick<MemberStatus, "name" | "role" | "isLeader" | "rpcAddress">;

const byName = (a: Listed, b: Listed): number =>
  a.name.localeCompare(b.name, "en", { numeric: true });

const IDENTITY: readonly Column<Listed>[] = [
  {
    title: "Server",
    cell: ({ name }) => (
      <span class="name" title={printable(name)}>
        {printable(name)}
      </span>
    ),
  },
  {
    title: "Role",
    width: "xs",
    cell: ({ isLeader, role }) =>
      isLeader ? (
        <Badge tone="accent">Leader</Badge>
      ) : (
        <span class="muted">{role === "voter" ? "Follower" : "Learner"}</span>
      ),
  },
];

const ADDRESS: Column<Listed> = {
  title: "Address",
  hiddenOn: "phone",
  cell: ({ rpcAddress }) => (
    <span class="mono muted" title={printable(rpcAddress)}>
      {printable(rpcAddress)}
    </span>
  ),
};

function stateOf({ behindEntries, silentMs }: MemberStatus): VNode {
  if (silentMs !== null && silentMs >= limits.silentMsMax) {
    return <span class="row with-dot danger toned">Silent for {formatAge(silentMs)}</span>;
  }
  if (behindEntries === null) return <span class="row with-dot muted">Unknown</span>;
  if (behindEntries > limits.behindEntriesMax)
    return <span class="row with-dot warning toned">Catching up</span>;
  return <span class="row with-dot good">In sync</span>;
}

const COLUMNS: readonly Column<MemberStatus>[] = [
  ...IDENTITY,
  ADDRESS,
  { title: "State", width: "m", cell: stateOf },
  {
    title: "Behind",
    width: "s",
    isNumber: true,
    hiddenOn: "phone",
    cell: ({ isLeader, behindEntries }) =>
      isLeader || behindEntries === null ? <None /> : plural(behindEntries, "entry", "entries"),
  },
];

export function Servers({ status }: { readonly status: ServerStatus | undefined }): VNode {
  const position = status && (
    <span class="faint figures">
      Term {formatCount(status.term)} · index {formatCount(status.commitIndex)}
    </span>
  );
  return (
    <Card title="Servers" actions={position}>
      <Table
        label="Servers"
        columns={COLUMNS}
        rows={status?.members.toSorted(byName)}
        keyOf={({ name }) => name}
      />
    </Card>
  );
}

/** What every client may know about the servers. */
export function ListedServers(): VNode {
  const { data, error } = usePoll(
    "servers",
    (signal) => log.servers({ signal }),
    limits.statusPollMs,
  );
  if (data === undefined && error !== undefined) return <Problem error={error} />;
  const rows = data?.servers.map((server) => ({ ...server, name: server.id })).sort(byName);
  return (
    <Card title="Servers">
      <Table
        label="Servers"
        columns={[...IDENTITY, ADDRESS]}
        rows={rows}
        keyOf={({ name }) => name}
      />
    </Card>
  );
}
