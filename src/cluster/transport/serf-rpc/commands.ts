import { invalid } from "#base";
import type { KeyOperation, Matcher, Member, QueryReply } from "#cluster/gossip";
import { compileExpression } from "../gossip/expression.ts";
import type { Encodable, StructFields } from "../gossip/msgpack.ts";
import { shownMember } from "./session.ts";
import type { IpcCommand, IpcSession } from "./session.ts";
import { follow, monitor, respond } from "./streams.ts";

const NS_PER_MS = 1_000_000;

type Run = IpcCommand["run"];
/** Command constructors. An `ask` has a response body and a `tell` does not. The `Bare` forms have no request body. */
const tell = (run: Run): IpcCommand => ({ hasBody: true, hasResponseBody: false, run });
const ask = (run: Run): IpcCommand => ({ hasBody: true, hasResponseBody: true, run });
const tellBare = (run: Run): IpcCommand => ({ hasBody: false, hasResponseBody: false, run });
const askBare = (run: Run): IpcCommand => ({ hasBody: false, hasResponseBody: true, run });

/** The commands by name. Handshake and authentication are handled by the connection. */
export const COMMANDS: Readonly<Record<string, IpcCommand>> = {
  members: askBare((session, seq) => {
    session.send(seq, { Members: session.membership.members().map(shownMember) });
  }),
  "members-filtered": ask((session, seq, body) => {
    const matches = filterOf(body);
    const members = session.membership.members().filter(matches);
    session.send(seq, { Members: members.map(shownMember) });
  }),
  event: tell((session, seq, body) => {
    const name = body.text("Name");
    const payload = body.bytes("Payload");
    session.membership.userEvent(name, payload, body.flag("Coalesce"));
    session.send(seq);
  }),
  join: ask(async (session, seq, body) => {
    const ignoreOld = !body.flag("Replay");
    const joined = await session.membership.joinOnce(body.texts("Existing"), { ignoreOld });
    session.send(seq, { Num: joined });
  }),
  leave: tellBare(async (session, seq) => {
    await session.leave();
    session.send(seq);
  }),
  "force-leave": tell((session, seq, body) => {
    const name = body.text("Node");
    if (!session.membership.forceLeave(name, body.flag("Prune"))) {
      throw invalid(`there is no member "${name}"`);
    }
    session.send(seq);
  }),
  tags: tell((session, seq, body) => {
    const { membership } = session;
    const tags = new Map(Object.entries(membership.tags));
    // If a request both deletes and sets a tag, the tag gets the new value, as in Serf's agent.
    for (const name of body.texts("DeleteTags")) tags.delete(name);
    for (const [name, value] of Object.entries(body.tags("Tags"))) tags.set(name, value);
    membership.setTags(Object.fromEntries(tags));
    session.send(seq);
  }),
  query: tell(query),
  respond: tell(respond),
  stream: tell(follow),
  monitor: tell(monitor),
  stop: tell((session, seq, body) => {
    session.stopStream(body.uint("Stop"));
    session.send(seq);
  }),
  "install-key": ask((session, seq, body) => changeKey(session, seq, "install", body)),
  "use-key": ask((session, seq, body) => changeKey(session, seq, "use", body)),
  "remove-key": ask((session, seq, body) => changeKey(session, seq, "remove", body)),
  "list-keys": askBare((session, seq) => changeKey(session, seq, "list", undefined)),
  stats: askBare((session, seq) => session.send(seq, stats(session))),
  "get-coordinate": ask((session, seq) => {
    session.send(seq, { Coord: null, Ok: false });
  }),
};

/** Name, status and tags are regular expressions that must match the whole value. */
function filterOf(body: StructFields): (member: Member) => boolean {
  const tags = Object.entries(body.tags("Tags")).map(
    ([tag, expression]) => [tag, wholeMatcher(expression)] as const,
  );
  const name = body.text("Name");
  const status = body.text("Status");
  const matchesName = wholeMatcher(name);
  const matchesStatus = wholeMatcher(status);
  return (member) =>
    (name === "" || matchesName(member.name)) &&
    (status === "" || matchesStatus(member.status)) &&
    tags.every(([tag, matches]) => matches(tagOf(member, tag)));
}

/** Returns a tag's value, or "" if it is missing. Inherited object properties such as `constructor` are ignored. */
function tagOf({ tags }: Member, tag: string): string {
  return Object.hasOwn(tags, tag) ? (tags[tag] ?? "") : "";
}

/** Matches a whole value. The expression is compiled on first use, and reused for all members. */
function wholeMatcher(expression: string): Matcher {
  let matches: Matcher | undefined;
  return (text) => {
    matches ??= compileExpression(`^(?:${expression})$`);
    if (matches !== undefined) return matches(text);
    throw invalid(`the regular expression "${expression}" is invalid or not supported`);
  };
}

/**
 * Starts a Serf query and acknowledges the request immediately. Then streams the members' responses to the RPC client
 * until the query finishes.
 */
function query(session: IpcSession, seq: number, body: StructFields): void {
  const timeoutMs = Math.floor(body.number("Timeout") / NS_PER_MS);
  const names = body.texts("FilterNodes");
  const tags = body.tags("FilterTags");
  const stopped = new AbortController();
  const signal = AbortSignal.any([stopped.signal, session.signal]);
  const options = {
    name: body.text("Name"),
    payload: body.bytes("Payload"),
    ack: body.flag("RequestAck"),
    relayFactor: body.uint("RelayFactor", 0xff),
    ...(timeoutMs > 0 ? { timeoutMs } : {}),
    ...(names.length > 0 ? { names } : {}),
    tags,
  };
  const replies = session.membership.query(options, signal);
  session.addStream(seq, () => stopped.abort());
  session.send(seq);
  void pass(session, seq, replies);
}

async function pass(
  session: IpcSession,
  seq: number,
  replies: AsyncIterable<QueryReply>,
): Promise<void> {
  for await (const reply of replies) {
    const payload = reply.kind === "response" ? reply.payload : null;
    session.sendRecord(seq, { From: reply.from, Payload: payload, Type: reply.kind });
  }
  session.sendRecord(seq, { From: "", Payload: null, Type: "done" });
  session.stopStream(seq);
}

async function changeKey(
  session: IpcSession,
  seq: number,
  operation: KeyOperation,
  body: StructFields | undefined,
): Promise<void> {
  const { membership, signal } = session;
  const key = body === undefined ? undefined : Buffer.from(body.text("Key"), "base64");
  const isThere = ({ status }: Member): boolean => status === "alive" || status === "leaving";
  const count = membership.members().filter(isThere).length;
  const report = await membership.keyQueries.run(operation, key, count, signal);
  const { asked, answered, failed } = report;
  const isWhole = failed === 0 && answered === asked;
  const error =
    failed > 0
      ? `${failed}/${asked} nodes reported failure`
      : `${answered}/${asked} nodes reported success`;
  const said = {
    Keys: report.keys,
    Messages: report.messages,
    NumErr: failed,
    NumNodes: asked,
    NumResp: answered,
    PrimaryKeys: report.primaryKeys,
  };
  session.send(seq, said, isWhole ? "" : error);
}

/** The content of `serf info`: groups of names and values. */
function stats({ membership }: IpcSession): Encodable {
  const { membersByStatus, healthScore, clocks, ...status } = membership.status();
  const { alive, leaving, left, failed } = membersByStatus;
  const numbers = {
    members: alive + leaving + left + failed,
    failed,
    left,
    health_score: healthScore,
    member_time: clocks.time,
    event_time: clocks.eventTime,
    query_time: clocks.queryTime,
    intent_queue: status.intentQueueLength,
    event_queue: status.eventQueueLength,
    query_queue: status.queryQueueLength,
  };
  const serf = Object.entries(numbers).map(([name, value]) => [name, String(value)] as const);
  return {
    agent: { name: membership.name },
    runtime: { os: process.platform, arch: process.arch, version: process.version },
    serf: new Map([...serf, ["encrypted", String(membership.isEncrypted)]]),
    tags: membership.tags,
    event_handlers: {},
  };
}
