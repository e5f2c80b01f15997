/** Inflates JSON. Its elements are counted before it is parsed, so the names of its fields do not matter. */
import { parseJson, readRecordLine } from "../../../src/api/codecs/index.ts";
import { decodeConfiguration, decodeError, limits, systemClock } from "../../../src/base/index.ts";
import { jsonDepthMax as depthMax } from "../../../src/api/codecs/limits.ts";
import { decodeConfigurationEntry } from "../../../src/cluster/raft/members/configuration-entry.ts";
import { parseJsonParts } from "../../../src/protocols/http/json-parts.ts";
import { httpRecordsMax, workMarksMax } from "../../../src/protocols/http/limits.ts";
import { readBody } from "../../../src/schemas/registry/request.ts";
import type { Call } from "../../../src/schemas/registry/request.ts";
import { repeat } from "./inflation.ts";
import type { Inflated } from "./inflation.ts";

const BODIES: Readonly<Record<string, readonly [head: string, item: string, tail: string]>> = {
  objects: ['{"records":[', "{},", "{}]}"],
  headers: ['{"records":[{"headers":[', "{},", "{}]}]}"],
  emptyLists: ["{", '"records":[],', '"value":""}'],
  fullLists: ["{", `"records":[${"0,".repeat(httpRecordsMax - 1)}0],`, '"value":""}'],
  betweenLists: ["{", `"records":[],"a":{"b":[${"{},".repeat(1_000)}0]},`, '"value":""}'],
  nesting: ['{"records":', "[", ""],
};

const DECODERS: Readonly<Record<string, (bytes: Buffer) => unknown>> = {
  records: (bytes) =>
    parseJsonParts(bytes, { depthMax, entriesMax: httpRecordsMax, clock: systemClock }),
  ndjson: (bytes) => readRecordLine(bytes, "a line"),
  work: (bytes) => parseJson(bytes, depthMax, "the body", workMarksMax),
  registry: (bytes) => readBody({ body: bytes.toString() } as Call, (fields) => fields),
  configuration: decodeConfiguration,
  configurationEntry: decodeConfigurationEntry,
};

export function* jsonRequests(): Generator<Inflated, void> {
  for (const [body, [head, item, tail]] of Object.entries(BODIES)) {
    const items = repeat(Buffer.from(item), "fill", limits.largeRecordBytesMax);
    const bytes = Buffer.concat([Buffer.from(head), items, Buffer.from(tail)]);
    for (const [name, decode] of Object.entries(DECODERS)) {
      yield { name: `${name}.${body}`, decode: () => decode(bytes) };
    }
    yield {
      name: `error.${body}`,
      error: /without a message/,
      decode: () => Promise.reject(decodeError(bytes)),
    };
  }
}
