// Generated from the files in proto/ by `npm run generate`. Do not edit.

import type { CompiledDecoder, CompiledEncoder } from "../plan-types.ts";

export const DECODERS: Readonly<Record<string, CompiledDecoder>> = {
  WorkOutput(reader, decoder, fields) {
    let v0: unknown, v1: unknown, v2: unknown, v3, v4;
    while (reader.next()) {
      switch (reader.field) {
        case 1: v0 = decoder.readField(fields[0]!, reader, v0); break;
        case 2: v1 = decoder.readField(fields[1]!, reader, v1); break;
        case 10: v2 = decoder.readField(fields[2]!, reader, v2); break;
        case 20: v3 = reader.uint32(); break;
        case 25: v4 = reader.bool(); break;
        default: reader.skip();
      }
    }
    return {
      record: v0 === undefined ? undefined : decoder.finish(fields[0]!, v0),
      delayed: v1 === undefined ? undefined : decoder.finish(fields[1]!, v1),
      topic: decoder.finish(fields[2]!, v2),
      partition: v3,
      assumesPriorities: v4,
    };
  },
  WorkResult(reader, decoder, fields) {
    let v0 = "", v1 = 0, v2: unknown, v3: unknown, v4: unknown, v5: unknown, v6: unknown, v7, v8, v9;
    while (reader.next()) {
      switch (reader.field) {
        case 1: v0 = reader.text(); break;
        case 2: v1 = reader.safeUint64("offset"); break;
        case 3: v2 = decoder.readField(fields[2]!, reader, v2); break;
        case 4: v3 = decoder.readField(fields[3]!, reader, v3); break;
        case 5: v4 = decoder.readField(fields[4]!, reader, v4); break;
        case 6: v5 = decoder.readField(fields[5]!, reader, v5); break;
        case 7: v6 = decoder.readField(fields[6]!, reader, v6); break;
        case 8: v7 = reader.safeUint64("progress_offset"); break;
        case 9: v8 = reader.text(); break;
        case 10: v9 = reader.text(); break;
        default: reader.skip();
      }
    }
    return {
      lease: v0,
      offset: v1,
      outcome: decoder.finish(fields[2]!, v2),
      delayMs: v3 === undefined ? undefined : decoder.finish(fields[3]!, v3),
      error: v4 === undefined ? undefined : decoder.finish(fields[4]!, v4),
      outputs: v5 === undefined ? undefined : decoder.finish(fields[5]!, v5),
      progress: v6 === undefined ? undefined : decoder.finish(fields[6]!, v6),
      progressOffset: v7,
      result: v8,
      errorMessage: v9,
    };
  },
  WorkRequest(reader, decoder, fields) {
    let v0 = "", v1 = "", v2 = "", v3: unknown, v4 = 0, v5 = 0, v6, v7 = 0, v8: unknown, v9: unknown, v10: unknown;
    while (reader.next()) {
      switch (reader.field) {
        case 1: v0 = reader.text(); break;
        case 2: v1 = reader.text(); break;
        case 3: v2 = reader.text(); break;
        case 4: v3 = decoder.readField(fields[3]!, reader, v3); break;
        case 5: v4 = reader.uint32(); break;
        case 6: v5 = reader.uint32(); break;
        case 9: v6 = reader.uint32(); break;
        case 7: v7 = reader.uint32(); break;
        case 8: v8 = decoder.readField(fields[8]!, reader, v8); break;
        case 10: v9 = decoder.readField(fields[9]!, reader, v9); break;
        case 22: v10 = decoder.readField(fields[10]!, reader, v10); break;
        default: reader.skip();
      }
    }
    return {
      group: v0,
      worker: v1,
      requestId: v2,
      results: decoder.finish(fields[3]!, v3),
      maxLeases: v4,
      runRecords: v5,
      maxRecords: v6,
      waitMs: v7,
      settings: decoder.finish(fields[8]!, v8),
      topic: decoder.finish(fields[9]!, v9),
      topicEpoch: v10 === undefined ? undefined : decoder.finish(fields[10]!, v10),
    };
  },
  Lease(reader, decoder, fields) {
    let v0 = "", v1 = "", v2 = 0, v3 = 0, v4: unknown;
    while (reader.next()) {
      switch (reader.field) {
        case 1: v0 = reader.text(); break;
        case 2: v1 = reader.text(); break;
        case 3: v2 = reader.uint32(); break;
        case 4: v3 = reader.uint32(); break;
        case 5: v4 = decoder.readField(fields[4]!, reader, v4); break;
        default: reader.skip();
      }
    }
    return {
      lease: v0,
      topic: v1,
      partition: v2,
      attempt: v3,
      records: decoder.finish(fields[4]!, v4),
    };
  },
  WorkResponse(reader, decoder, fields) {
    let v0: unknown, v1: unknown, v2 = 0, v3: unknown, v4: unknown, v5: unknown, v6: unknown;
    while (reader.next()) {
      switch (reader.field) {
        case 1: v0 = decoder.readField(fields[0]!, reader, v0); break;
        case 2: v1 = decoder.readField(fields[1]!, reader, v1); break;
        case 3: v2 = reader.safeUint64("lag_records"); break;
        case 4: v3 = decoder.readField(fields[3]!, reader, v3); break;
        case 5: v4 = decoder.readField(fields[4]!, reader, v4); break;
        case 6: v5 = decoder.readField(fields[5]!, reader, v5); break;
        case 20: v6 = decoder.readField(fields[6]!, reader, v6); break;
        default: reader.skip();
      }
    }
    return {
      leases: decoder.finish(fields[0]!, v0),
      refused: decoder.finish(fields[1]!, v1),
      lagRecords: v2,
      heldBack: v3 === undefined ? undefined : decoder.finish(fields[3]!, v3),
      waits: v4 === undefined ? undefined : decoder.finish(fields[4]!, v4),
      outcomes: v5 === undefined ? undefined : decoder.finish(fields[5]!, v5),
      topicEpoch: v6 === undefined ? undefined : decoder.finish(fields[6]!, v6),
    };
  },
};

export const ENCODERS: Readonly<Record<string, CompiledEncoder>> = {
  WorkOutput: (message, encoder, fields) =>
    (message["record"] === undefined ? 0 : encoder.field(fields[0]!, message["record"])) +
    (message["delayed"] === undefined ? 0 : encoder.field(fields[1]!, message["delayed"])) +
    encoder.field(fields[2]!, message["topic"]) +
    (message["partition"] === undefined ? 0 : encoder.field(fields[3]!, message["partition"])) +
    (message["assumesPriorities"] === undefined ? 0 : encoder.field(fields[4]!, message["assumesPriorities"])),
  WorkResult: (message, encoder, fields) =>
    encoder.field(fields[0]!, message["lease"]) +
    encoder.field(fields[1]!, message["offset"]) +
    encoder.field(fields[2]!, message["outcome"]) +
    (message["delayMs"] === undefined ? 0 : encoder.field(fields[3]!, message["delayMs"])) +
    (message["error"] === undefined ? 0 : encoder.field(fields[4]!, message["error"])) +
    (message["outputs"] === undefined ? 0 : encoder.field(fields[5]!, message["outputs"])) +
    (message["progress"] === undefined ? 0 : encoder.field(fields[6]!, message["progress"])) +
    (message["progressOffset"] === undefined ? 0 : encoder.field(fields[7]!, message["progressOffset"])) +
    (message["result"] === undefined ? 0 : encoder.field(fields[8]!, message["result"])) +
    (message["errorMessage"] === undefined ? 0 : encoder.field(fields[9]!, message["errorMessage"])),
  WorkRequest: (message, encoder, fields) =>
    encoder.field(fields[0]!, message["group"]) +
    encoder.field(fields[1]!, message["worker"]) +
    encoder.field(fields[2]!, message["requestId"]) +
    encoder.field(fields[3]!, message["results"]) +
    encoder.field(fields[4]!, message["maxLeases"]) +
    encoder.field(fields[5]!, message["runRecords"]) +
    encoder.field(fields[7]!, message["waitMs"]) +
    encoder.field(fields[8]!, message["settings"]) +
    (message["maxRecords"] === undefined ? 0 : encoder.field(fields[6]!, message["maxRecords"])) +
    encoder.field(fields[9]!, message["topic"]) +
    (message["topicEpoch"] === undefined ? 0 : encoder.field(fields[10]!, message["topicEpoch"])),
  Lease: (message, encoder, fields) =>
    encoder.field(fields[0]!, message["lease"]) +
    encoder.field(fields[1]!, message["topic"]) +
    encoder.field(fields[2]!, message["partition"]) +
    encoder.field(fields[3]!, message["attempt"]) +
    encoder.field(fields[4]!, message["records"]),
  WorkResponse: (message, encoder, fields) =>
    encoder.field(fields[0]!, message["leases"]) +
    encoder.field(fields[1]!, message["refused"]) +
    encoder.field(fields[2]!, message["lagRecords"]) +
    (message["heldBack"] === undefined ? 0 : encoder.field(fields[3]!, message["heldBack"])) +
    (message["waits"] === undefined ? 0 : encoder.field(fields[4]!, message["waits"])) +
    (message["outcomes"] === undefined ? 0 : encoder.field(fields[5]!, message["outcomes"])) +
    (message["topicEpoch"] === undefined ? 0 : encoder.field(fields[6]!, message["topicEpoch"])),
};
