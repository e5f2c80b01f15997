import { groupLanesMax } from "../../src/groups/consumers/core/limits.ts";
import * as limits from "../../test/support/limits.ts";
import { table } from "./markdown.ts";

const DAY_MS = 86_400_000;

/** A size in its largest unit. */
function bytes(size: number): string {
  const units = ["bytes", "KiB", "MiB", "GiB"];
  let [amount, unit] = [size, 0];
  for (; amount >= 1024 && unit < 3; unit++) amount /= 1024;
  return `${count(amount)} ${units[unit] ?? ""}`;
}

function count(amount: number): string {
  return amount.toLocaleString("en-US");
}

function seconds(ms: number): string {
  return `${count(ms / 1_000)} s`;
}

export function limitTable(): string {
  return table(
    ["limit", "value"],
    [
      [
        "a record with its key and headers, except as described below",
        bytes(limits.recordBytesMax),
      ],
      ["headers of a record", count(limits.recordHeadersMax)],
      [
        "a batch as sent; records in a batch",
        `${bytes(limits.batchBytesMax)}; ${count(limits.batchRecordsMax)}`,
      ],
      [
        "a gzip batch after decompression, when it is appended",
        bytes(limits.inflatedBatchBytesMax),
      ],
      [
        "a compressed batch after decompression, when it is read",
        bytes(limits.readableBatchBytesMax),
      ],
      ["records in one `POST /v1/records`", count(limits.httpRecordsMax)],
      [
        "the body of an HTTP request; that of a worker",
        `${bytes(limits.httpBodyBytesMax)}; ${bytes((limits.httpBodyBytesMax / limits.recordBytesMax) * limits.largeRecordBytesMax)}`,
      ],
      ["the name of a producer", bytes(limits.producerNameBytesMax)],
      ["idempotent producers that a log remembers", count(limits.producersMax)],
      [
        "appends that a server has accepted and not answered",
        `${bytes(limits.proposalsBytesMax)} or ${count(limits.proposalsMax)}`,
      ],
      [
        "memory for requests and unread answers of all clients; on small machines a share of the memory",
        bytes(limits.callersBytesMax),
      ],
      ["connections on one port", count(limits.connectionsMax)],
      [
        "calls at the same time: on one connection; in one server",
        `${count(limits.connectionStreamsMax)}; ${count(limits.callsMax)}`,
      ],
      ["reads that wait for new records on one server", count(limits.tailWaitersMax)],
      ["time for a complete HTTP request", seconds(limits.httpRequestTimeoutMs)],
      [
        "free disk space below which appends are rejected; with larger segments, the size of one segment",
        bytes(limits.freeBytesMin),
      ],
      [
        "size of a segment",
        `${bytes(limits.segmentBytesMin)} to ${bytes(limits.segmentBytesHighest)}`,
      ],
      ["members of a cluster that gossip can know", count(limits.gossipMembersMax)],
      ["servers in `--bootstrap-expect`", count(limits.bootstrapExpectMax)],
      ["shortest `--autopilot-remove-after`", seconds(limits.autopilotRemoveAfterMsMin)],
      ["a user event of `proglog members event`: name and data", bytes(limits.gossipEventBytesMax)],
      ["the configuration file", bytes(limits.configFileBytesMax)],
      ["lines of an access list", count(limits.policyLinesMax)],
      ["time for running calls to complete after SIGTERM", seconds(limits.drainTimeoutMs)],
    ],
  );
}

export function consumerLimitTable(): string {
  return table(
    ["limit", "value"],
    [
      ["`concurrency` of a worker", count(limits.workLeasesMax)],
      ["`leaseMs`", `${seconds(limits.leaseMsMin)} to ${seconds(limits.leaseMsMax)}`],
      ["the delay of `postpone`", `${count(limits.laneDelayMsMax / DAY_MS)} days`],
      ["outputs of one record", count(limits.workOutputsMax)],
      ["size of these outputs together", bytes(limits.workOutputsBytesMax)],
      ["keys of a group that are in work, stuck or postponed", count(groupLanesMax)],
    ],
  );
}
