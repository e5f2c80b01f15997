/** The checks besides those of reads. Each throws a `Violation`. */
import { basename } from "node:path";
import type { Driver } from "./driver.ts";
import { bytesOf, filesOf } from "./files.ts";
import { describeCall } from "./machine/call-gate.ts";
import { Violation } from "./violation.ts";

/** Shorter values could occur in a checksum by chance. */
const SEARCHED_BYTES_MIN = 4;
const WITHOUT_RECORDS = /\.(index|time|parts|side|state)$/;

/** Without a fault, the log must keep running. Without damage too, it must not warn or report any. */
export function checkHealth({ machine, log, damage }: Driver): void {
  if (machine.lateCall !== undefined) {
    throw new Violation("after-close", describeCall(machine.lateCall));
  }
  if (machine.failedCall !== undefined) return;
  if (log.failure !== undefined && log.failure.code !== "CLOSED") {
    throw new Violation("stopped", log.failure.message);
  }
  const [openFile] = machine.lifecycle === "closed" ? machine.disk.openFiles : [];
  if (openFile !== undefined) throw new Violation("after-close", `${basename(openFile)} is open`);
  if (damage !== undefined) return;
  const [file] = log.repairs.damagedFiles;
  if (file !== undefined) throw new Violation("false-damage", `the log lists ${basename(file)}`);
  const [alarm] = machine.alarms;
  if (alarm !== undefined) throw new Violation("false-alarm", alarm);
}

export async function checkVerify(driver: Driver): Promise<void> {
  const { log, machine, damage } = driver;
  const files = [...(await log.repairs.verify()).keys()];
  const file = files.find((each) => !machine.hasFailedRead || each !== machine.failedCall?.target);
  if (file !== undefined && damage === undefined) {
    throw new Violation("false-damage", `verify reports ${basename(file)}`);
  }
}

/** Call this after all repairs. */
export async function checkRepaired({ log }: Driver): Promise<void> {
  const [file] = (await log.repairs.verify()).keys();
  if (file !== undefined) throw new Violation("unrepaired", `verify reports ${basename(file)}`);
}

/** No file may have an erased value, not even a temporary one. */
export function checkErasedBytes(driver: Driver): void {
  const contents = driver.timeline.current;
  const values = (contents[0]?.erasedValues ?? []).filter(
    (value) =>
      value.length >= SEARCHED_BYTES_MIN &&
      contents.every(({ erasedValues }) => erasedValues.includes(value)),
  );
  for (const path of filesOf(driver)) {
    if (WITHOUT_RECORDS.test(path)) continue;
    const text = bytesOf(driver, path).toString("latin1");
    const value = values.find((each) => text.includes(each));
    if (value === undefined) continue;
    const { pendingErasures } = driver.log.retention.reclaimStatus;
    const status = pendingErasures === 0 ? "no erasure is pending" : "its erasure is stuck";
    throw new Violation("erased-bytes", `${basename(path)} has ${value}, and ${status}`);
  }
}
