import { ServerClients } from "../cluster/clients.ts";
import type { Host } from "../cluster/host.ts";
import { appendOutcome } from "../harness/index.ts";

/** Several packets, so that a link with a wrong MTU drops the record. */
const RECORD_BYTES = 3_000;
/** Less than this could succeed between two elections of a cluster that does little else. */
const IN_A_ROW = 5;
const RETRY_MS = 200;

/** The clients of whole servers, and patient ones that measure progress. */
export class PatientClients extends ServerClients {
  override readonly timeoutMs = 15_000;
  #records = 0;

  /**
   * Appends at a server, one record after the other, until `IN_A_ROW` consecutive ones are acknowledged
   * or the time is over. Calls back with the last failure in the second case.
   */
  insist(host: Host, untilMs: number, done: (failure?: string) => void): void {
    let failure = "no answer";
    const append = (left: number): void => {
      const leftMs = untilMs - this.world.nowMs;
      if (left === 0 || leftMs <= 0) {
        done(left === 0 ? undefined : failure);
        return;
      }
      const value = `large ${++this.#records}`.padEnd(RECORD_BYTES, ".");
      const invokedAt = this.recorder.moment();
      this.askAt(
        host,
        (log) => log.append({ value: new TextEncoder().encode(value) }),
        (outcome) => {
          this.recorder.append(value, invokedAt, appendOutcome(outcome));
          if ("value" in outcome) {
            append(left - 1);
          } else {
            if (outcome.failed !== "timeout") failure = outcome.failed.message;
            this.world.after(RETRY_MS, () => append(IN_A_ROW));
          }
        },
        leftMs,
      );
    };
    append(IN_A_ROW);
  }
}
