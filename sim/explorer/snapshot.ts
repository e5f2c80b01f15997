import assert from "node:assert/strict";
import type { Driver, Operation, State, Subject } from "./driver.ts";
import { EMBEDDED_OPERATIONS } from "./embedded/operations.ts";
import { EMBEDDED_STATES } from "./embedded/states.ts";
import { Machine } from "./machine/machine.ts";
import { REPLICA_OPERATIONS } from "./replica/operations.ts";
import { REPLICA_STATES } from "./replica/states.ts";

export const SUBJECTS: readonly Subject[] = [
  { name: "replica", states: REPLICA_STATES, operations: REPLICA_OPERATIONS },
  { name: "embedded", states: EMBEDDED_STATES, operations: EMBEDDED_OPERATIONS },
];

export const STATE_NAMES: readonly string[] = SUBJECTS.flatMap(({ states }) => Object.keys(states));

/** A starting state, prepared once for all its schedules. */
export interface Snapshot {
  readonly subject: string;
  /** The operations that are possible in it. */
  readonly operations: ReadonlyMap<string, Operation>;
  readonly open: () => Promise<Driver>;
}

const snapshots = new Map<string, Snapshot>();

export async function snapshotOf(name: string): Promise<Snapshot> {
  const snapshot = snapshots.get(name) ?? (await prepare(name));
  snapshots.set(name, snapshot);
  return snapshot;
}

async function prepare(name: string): Promise<Snapshot> {
  const subject = SUBJECTS.find(({ states }) => name in states) ?? assert.fail(`no state ${name}`);
  const state = subject.states[name] as State;
  const prepared = await state.prepare(Machine.withEmptyDisk());
  await prepared.close();
  const resume = async (machine: Machine): Promise<Driver> => {
    const driver = await prepared.reopen(machine, "snapshot");
    await state.resume?.(driver);
    return driver;
  };
  const open = (): Promise<Driver> => {
    const machine = prepared.machine.successor();
    return machine.complete(resume(machine));
  };
  const driver = await open();
  assert.ok(await state.isReached(await open()), `the starting state "${name}" was not reached`);
  const operations = Object.entries(subject.operations).filter(
    ([each, operation]) => state.only?.includes(each) ?? operation.appliesTo?.(driver) ?? true,
  );
  return { subject: subject.name, operations: new Map(operations), open };
}
