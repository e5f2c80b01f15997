import type { Driver, Operation } from "./driver.ts";
import { type CallKind, describeCall } from "./machine/call-gate.ts";

/** What an operation does without an overlap. */
export interface Solo {
  readonly calls: readonly { readonly kind: CallKind; readonly text: string }[];
  /** Whether it has succeeded, and its trace has its `evidence`. */
  readonly hasWorked: boolean;
}

export async function runSolo(driver: Driver, operation: Operation): Promise<Solo> {
  const { machine } = driver;
  const calls: Solo["calls"][number][] = [];
  const lines: string[] = [];
  machine.trace = (line) => void lines.push(line);
  machine.gate.onEffect = (call) => {
    const text = describeCall(call);
    calls.push({ kind: call.kind, text });
    lines.push(text);
  };
  let hasReturned = false as boolean;
  // The schedules of the operation judge its errors.
  operation.run(driver).then(
    () => (hasReturned = true),
    () => undefined,
  );
  await machine.untilIdle();
  machine.gate.freeze();
  return { calls, hasWorked: hasReturned && operation.evidence.test(lines.join("\n")) };
}
