/** Encodes Serf's messages, which memberlist transports as user messages: a type byte and a map. */
import type {
  ConflictResponse,
  EventSlot,
  Member,
  MemberStatus,
  Query,
  QueryFilter,
  Relay,
  SerfMessage,
  SerfState,
  Tags,
} from "#cluster/gossip";
import { decodeValue, StructFields, MsgpackReader, struct } from "./msgpack.ts";
import type { Encodable, Value, ValueMap } from "./msgpack.ts";

/** The type bytes (Serf, messages.go). */
const TYPE = {
  leave: 0,
  join: 1,
  pushPull: 2,
  userEvent: 3,
  query: 4,
  queryResponse: 5,
  conflictResponse: 6,
  keyRequest: 7,
  keyResponse: 8,
  relay: 9,
} as const;
const FLAG_ACK = 1;
const FLAG_NO_BROADCAST = 2;
const FILTER_NAMES = 0;
const FILTER_TAG = 1;
const NS_PER_MS = 1_000_000;
/** The member statuses, indexed by their wire code in a response to a name conflict query. Code 0 is unused. */
const STATUSES: readonly (MemberStatus | undefined)[] = [
  undefined,
  "alive",
  "leaving",
  "left",
  "failed",
];

/** Go encodes an unallocated slice as nil, so empty payloads are written as nil here too. */
function orNil(bytes: Uint8Array): Uint8Array | null {
  return bytes.length === 0 ? null : bytes;
}

export function encodeSerf(message: SerfMessage): Uint8Array {
  switch (message.kind) {
    case "leave-intent": {
      const { time, name, prune } = message;
      return struct(TYPE.leave, { LTime: time, Node: name, Prune: prune });
    }
    case "join-intent":
      return struct(TYPE.join, { LTime: message.time, Node: message.name });
    case "user-event": {
      const { coalesce, time, name, payload } = message;
      return struct(TYPE.userEvent, {
        CC: coalesce,
        LTime: time,
        Name: name,
        Payload: orNil(payload),
      });
    }
    case "query":
      return encodeQuery(message);
    case "query-response": {
      const { ack, from, id, time, payload } = message;
      const flags = ack ? FLAG_ACK : 0;
      const response = { Flags: flags, From: from, ID: id, LTime: time, Payload: orNil(payload) };
      return struct(TYPE.queryResponse, response);
    }
    case "relay": {
      const { ip, port, name } = message.destination;
      const head = { DestAddr: { IP: ip, Port: port, Zone: "" }, DestName: name };
      return Buffer.concat([struct(TYPE.relay, head), encodeSerf(message.message)]);
    }
    case "conflict-response": {
      const { member } = message;
      const fields = member && memberFields(member, STATUSES.indexOf(member.status));
      return struct(TYPE.conflictResponse, fields);
    }
    case "key-request":
      return struct(TYPE.keyRequest, { Key: message.key });
    case "key-response": {
      const { keys, text, primaryKey, ok } = message;
      const response = { Keys: keys, Message: text, PrimaryKey: primaryKey, Result: ok };
      return struct(TYPE.keyResponse, response);
    }
  }
}

function encodeQuery(query: Query): Uint8Array {
  const { source, filters, id, time, name, payload, relayFactor, timeoutMs } = query;
  const flags = (query.ack ? FLAG_ACK : 0) | (query.noBroadcast ? FLAG_NO_BROADCAST : 0);
  return struct(TYPE.query, {
    Addr: source.ip,
    Filters: filters.length === 0 ? null : filters.map(encodeFilter),
    Flags: flags,
    ID: id,
    LTime: time,
    Name: name,
    Payload: orNil(payload),
    Port: source.port,
    RelayFactor: relayFactor,
    SourceNode: source.name,
    Timeout: timeoutMs * NS_PER_MS,
  });
}

function encodeFilter(filter: QueryFilter): Uint8Array {
  if (filter.kind === "names") return struct(FILTER_NAMES, filter.names);
  return struct(FILTER_TAG, { Expr: filter.expression, Tag: filter.tag });
}

/** A member in Serf's format. The status is a number in gossip, and a string in the agent RPC. */
export function memberFields(member: Member, status: string | number): Encodable {
  const { name, address, tags, versions } = member;
  const [pMin = 0, pMax = 0, pCur = 0, dMin = 0, dMax = 0, dCur = 0] = versions;
  return {
    Addr: address.ip,
    DelegateCur: dCur,
    DelegateMax: dMax,
    DelegateMin: dMin,
    Name: name,
    Port: address.port,
    ProtocolCur: pCur,
    ProtocolMax: pMax,
    ProtocolMin: pMin,
    Status: status,
    Tags: tags,
  };
}

/**
 * Returns undefined if the bytes are not a Serf message. The push/pull state is decoded by
 * `decodeSerfState`.
 */
export function decodeSerf(bytes: Uint8Array): SerfMessage | undefined {
  if (bytes[0] === TYPE.relay) return decodeRelay(bytes);
  const value = decodeValue(bytes, 1);
  if (value === undefined) return undefined;
  if (value === null && bytes[0] === TYPE.conflictResponse) {
    return { kind: "conflict-response", member: null };
  }
  const fields = new StructFields(value);
  const message = fields.isValid() ? decodeFields(bytes[0] ?? -1, fields) : undefined;
  return fields.isValid() ? message : undefined;
}

function decodeFields(type: number, fields: StructFields): SerfMessage | undefined {
  const time = fields.uint("LTime");
  switch (type) {
    case TYPE.leave:
      return { kind: "leave-intent", time, name: fields.text("Node"), prune: fields.flag("Prune") };
    case TYPE.join:
      return { kind: "join-intent", time, name: fields.text("Node") };
    case TYPE.userEvent: {
      const event = { name: fields.text("Name"), payload: fields.ownBytes("Payload") };
      return { kind: "user-event", time, ...event, coalesce: fields.flag("CC") };
    }
    case TYPE.query:
      return decodeQuery(time, fields);
    case TYPE.queryResponse: {
      const ack = (fields.u32("Flags") & FLAG_ACK) !== 0;
      const response = { id: fields.u32("ID"), from: fields.text("From") };
      return {
        kind: "query-response",
        time,
        ...response,
        ack,
        payload: fields.ownBytes("Payload"),
      };
    }
    case TYPE.conflictResponse:
      return decodeConflict(fields);
    case TYPE.keyRequest:
      return { kind: "key-request", key: fields.bytes("Key") };
    case TYPE.keyResponse: {
      const said = { ok: fields.flag("Result"), text: fields.text("Message") };
      const held = { keys: fields.texts("Keys"), primaryKey: fields.text("PrimaryKey") };
      return { kind: "key-response", ...said, ...held };
    }
    default:
      return undefined;
  }
}

function decodeQuery(time: number, fields: StructFields): Query | undefined {
  const source = fields.address("Addr", "Port");
  const filters = fields.list("Filters").map(decodeFilter);
  if (source === undefined || !filters.every((filter) => filter !== undefined)) return undefined;
  const flags = fields.u32("Flags");
  return {
    kind: "query",
    time,
    id: fields.u32("ID"),
    source: { ...source, name: fields.text("SourceNode") },
    filters,
    ack: (flags & FLAG_ACK) !== 0,
    noBroadcast: (flags & FLAG_NO_BROADCAST) !== 0,
    relayFactor: fields.uint("RelayFactor", 0xff),
    timeoutMs: Math.max(0, Math.floor(fields.number("Timeout") / NS_PER_MS)),
    name: fields.text("Name"),
    payload: fields.ownBytes("Payload"),
  };
}

function decodeFilter(bytes: Value): QueryFilter | undefined {
  const value = bytes instanceof Uint8Array ? decodeValue(bytes, 1) : undefined;
  if (!(bytes instanceof Uint8Array) || value === undefined) return undefined;
  if (bytes[0] === FILTER_NAMES) {
    const fields = new StructFields(new Map([["Names", value]]));
    const names = fields.texts("Names");
    return fields.isValid() ? { kind: "names", names } : undefined;
  }
  const fields = new StructFields(value);
  const tag = { tag: fields.text("Tag"), expression: fields.text("Expr") };
  return bytes[0] === FILTER_TAG && fields.isValid() ? { kind: "tag", ...tag } : undefined;
}

/** Decodes a relay: a destination, followed by the Serf message to forward. No other message type wraps a message. */
function decodeRelay(bytes: Uint8Array): Relay | undefined {
  const reader = new MsgpackReader(bytes, 1);
  const fields = new StructFields(reader.value());
  if (reader.state !== "ok" || !fields.isValid()) return undefined;
  const name = fields.text("DestName");
  const to = fields.struct("DestAddr");
  const address = to.address("IP", "Port");
  const inner = bytes.subarray(reader.at);
  const message = inner[0] === TYPE.relay ? undefined : decodeSerf(inner);
  if (!fields.isValid() || !to.isValid() || address === undefined) return undefined;
  if (message === undefined || message.kind === "relay") return undefined;
  return { kind: "relay", destination: { ...address, name }, message };
}

function decodeConflict(fields: StructFields): ConflictResponse | undefined {
  const name = fields.text("Name");
  const address = fields.address("Addr", "Port");
  const status = STATUSES[fields.uint("Status", STATUSES.length)];
  if (address === undefined || status === undefined) return undefined;
  const tags = fields.tags("Tags");
  const versions = ["ProtocolMin", "ProtocolMax", "ProtocolCur"]
    .concat(["DelegateMin", "DelegateMax", "DelegateCur"])
    .map((field) => fields.uint(field, 0xff));
  const member = { name, address, tags, status, versions: Uint8Array.from(versions) };
  return { kind: "conflict-response", member };
}

/** Encodes Serf's part of a push/pull. */
export function encodeSerfState(state: SerfState): Uint8Array {
  return struct(TYPE.pushPull, {
    EventLTime: state.eventTime,
    Events: state.events.map(({ time, events }) => ({
      Events: events.map(({ name, payload }) => ({ Name: name, Payload: payload })),
      LTime: time,
    })),
    LTime: state.time,
    LeftMembers: state.leftNames,
    QueryLTime: state.queryTime,
    StatusLTimes: state.statusTimes,
  });
}

export function decodeSerfState(bytes: Uint8Array): SerfState | undefined {
  if (bytes[0] !== TYPE.pushPull) return undefined;
  const fields = new StructFields(decodeValue(bytes, 1));
  const statusTimes = new Map<string, number>();
  for (const [name, time] of fields.map("StatusLTimes")) {
    if (typeof time === "number" && Number.isSafeInteger(time)) statusTimes.set(name, time);
  }
  const slots = fields.list("Events").filter((slot) => slot !== null);
  const events = slots.map(decodeSlot);
  const state: SerfState = {
    kind: "serf-state",
    time: fields.uint("LTime"),
    statusTimes,
    leftNames: fields.texts("LeftMembers"),
    eventTime: fields.uint("EventLTime"),
    events: events.filter((slot) => slot !== undefined),
    queryTime: fields.uint("QueryLTime"),
  };
  return fields.isValid() && events.every((slot) => slot !== undefined) ? state : undefined;
}

function decodeSlot(value: Value): EventSlot | undefined {
  const fields = new StructFields(value);
  const events = fields.list("Events").map((event) => {
    const inner = new StructFields(event);
    const read = { name: inner.text("Name"), payload: inner.ownBytes("Payload") };
    return inner.isValid() ? read : undefined;
  });
  const slot = {
    time: fields.uint("LTime"),
    events: events.filter((event) => event !== undefined),
  };
  return fields.isValid() && slot.events.length === events.length ? slot : undefined;
}

/** The first byte of a member's `meta` if a map of tags follows (Serf, serf.go). */
const TAGS_MAGIC = 0xff;

export function encodeTags(tags: Tags): Uint8Array {
  return struct(TAGS_MAGIC, tags);
}

/**
 * Decodes a member's tags. Empty metadata means no tags. Metadata that is not an encoded map is returned as the value
 * of the `role` tag, as in Serf's first protocol version.
 */
export function decodeTags(meta: Uint8Array): Tags {
  if (meta.length === 0) return {};
  const value: Value | undefined = meta[0] === TAGS_MAGIC ? decodeValue(meta, 1) : undefined;
  if (!isMap(value)) return { role: shown(meta) };
  const tags: [string, string][] = [];
  for (const [name, tag] of value) if (tag instanceof Uint8Array) tags.push([name, shown(tag)]);
  // `fromEntries` keeps a tag named `__proto__`, which an assignment would lose.
  return Object.fromEntries(tags);
}

function isMap(value: Value | undefined): value is ValueMap {
  return value instanceof Map;
}

/**
 * Decodes a tag value, replacing invalid UTF-8 instead of rejecting it: tags are used only for display and settings.
 */
function shown(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("utf8");
}
