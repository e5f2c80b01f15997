/**
 * The values that the package exports. Programs written against a release import them, so a name is
 * never removed. A new name is a new promise: add it here on purpose.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { root } from "../support/root.ts";

const NAMES: Readonly<Record<string, string>> = {
  ".": `Client ClusterClient Producer ProglogError RecordStream Sent Topic TypedLog TypedProducer
    WholeTopic bytes connect json registerScheme text`,
  "./log": `CommittedTopics DEFAULT_PARTITION ENTRY_HEADER_BYTES ENTRY_TYPE EmbeddedLog
    EmbeddedRecords FENCE_BYTES Log PART_HEAD_BYTES TopicTable checkErasure comparePartitions
    decodeLogStart decodeRemovals decodeSide decodeTopicChange durableRecords emptiedTopics
    encodeLogStart encodeParts encodeRemovals encodeSide encodeTopicChange eraseRecords logWire
    newClusterId nextAppendedAt offsetsOf openDataDirectory openLog overlayDisk partsOf planChange
    realDisk syncDirectory syncDirectorySync topicsIn`,
  "./agent": `IpcClient SETTINGS completeConfig keyOf letHeapGrow loadConfig openDataLog
    parseAddress recoverDataLog restoreDataDirectory startAgent startReplica takeOverArchive`,
  "./browser": "HttpLog ProglogError connect textOf",
  "./testing": "startTestServer",
};

const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
  exports: Record<string, { default: { types: string } }>;
};

test("the package has five entry points", () => {
  assert.deepEqual(Object.keys(exports), [...Object.keys(NAMES), "./package.json"]);
});

for (const [entry, names] of Object.entries(NAMES)) {
  test(`${join("proglog", entry)} exports the names of all releases, and no others`, async () => {
    const declarations = exports[entry]?.default.types ?? "";
    const source = join(
      root,
      declarations.replace(/dist\/bundle\/(server\/)?/, "src/").replace(/\.d\.ts$/, ".ts"),
    );
    const values = (await import(pathToFileURL(source).href)) as object;
    assert.deepEqual(Object.keys(values), names.split(/\s+/));
  });
}
