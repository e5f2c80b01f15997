/** Without a Kafka port, commands share a coordinator that exists only for them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GroupTable } from "#groups/kafka/core";
import type { Coordinator } from "./coordinator.ts";
import { notCoordinating } from "./errors.ts";
import { GroupService } from "./group-service.ts";

/** Counts the coordinators that were opened and closed. */
function accessWithoutPort(table: GroupTable | undefined) {
  const counts = { opened: 0, closed: 0 };
  const open = (): Coordinator => {
    counts.opened += 1;
    const loaded = (): Promise<GroupTable> =>
      table ? Promise.resolve(table) : Promise.reject(notCoordinating());
    return { loaded, close: () => (counts.closed += 1) } as unknown as Coordinator;
  };
  return { counts, access: new GroupService(open) };
}

test("commands at the same time share a coordinator, which is closed after the last one", async () => {
  const { counts, access } = accessWithoutPort(new GroupTable());
  let end = (): void => undefined;
  const long = access.use(() => new Promise<void>((resolve) => (end = resolve)));
  await assert.rejects(
    access.use(() => Promise.reject(new Error("failed"))),
    /failed/,
  );
  assert.deepEqual(counts, { opened: 1, closed: 0 });
  end();
  await long;
  assert.deepEqual(counts, { opened: 1, closed: 1 });
  await access.use(() => Promise.resolve());
  assert.deepEqual(counts, { opened: 2, closed: 2 });
});

test("a server that does not lead refuses the command, and leaves no coordinator", async () => {
  const { counts, access } = accessWithoutPort(undefined);
  const refused = { code: "NOT_LEADER", notAppended: true };
  await assert.rejects(
    access.use(() => Promise.resolve()),
    refused,
  );
  assert.deepEqual(counts, { opened: 1, closed: 1 });
});
