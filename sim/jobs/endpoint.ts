/** Carries the clients' calls. Unlike `Stage.call`, it has no timeout, so a call cannot take effect after its step. */
import { encodeBatch, ProglogError } from "../../src/base/index.ts";
import { worldsError } from "../compaction/stage.ts";
import type { Served } from "../queues/server.ts";
import type { Stage } from "../queues/stage.ts";

export const FENCES = "fences";
const PAUSE_MS = 150;
const LOSS_CHANCE = 0.04;
/** No fault explains these errors, because the clients send only valid requests. */
const UNEXPECTED = ["INVALID_ARGUMENT", "UNKNOWN_GROUP", "PERMISSION_DENIED"];

type Work<T> = (served: Served) => Promise<T>;

export class Endpoint {
  lastError = "";
  readonly #stage: Stage;
  readonly #restored: Served | undefined;
  #needsFence = false;

  /** Calls the cluster's leader, or else the `restored` server. */
  constructor(stage: Stage, restored?: Served) {
    this.#stage = stage;
    this.#restored = restored;
  }

  /** Undefined if the call fails, or its response is lost. */
  async once<T>(work: Work<T>): Promise<T | undefined> {
    const stage = this.#stage;
    try {
      const response = await (this.#restored ? work(this.#restored) : this.#atLeader(work));
      return stage.isStormy && stage.chance(LOSS_CHANCE) ? undefined : response;
    } catch (caught) {
      const { code, message } = worldsError(caught);
      if (UNEXPECTED.includes(code)) throw caught;
      if (/upgrade/i.test(message)) stage.count("rejectedForOlderServer");
      this.lastError = message;
      this.#needsFence = true;
      return undefined;
    }
  }

  /** Repeats an idempotent call until it has a response. The run fails if that takes too long after the storm. */
  async surely<T>(work: Work<T>): Promise<T> {
    for (;;) {
      const response = await this.once(async (served) => ({ value: await work(served) }));
      if (response !== undefined) return response.value;
      await this.#stage.sleep(PAUSE_MS);
    }
  }

  /** Once a later entry is committed, the entry of a failed call is either committed or lost for good. */
  async fence(): Promise<void> {
    if (!this.#needsFence) return;
    await this.surely(({ replica }) => {
      const batch = encodeBatch([{ value: null }], { nowMs: this.#stage.world.clock().now() });
      return replica.appends.appendBatch(batch, { to: { topic: FENCES, partition: 0 } });
    });
    this.#needsFence = false;
  }

  #atLeader<T>(work: Work<T>): Promise<T> {
    const stage = this.#stage;
    return new Promise((resolve, reject) => {
      const fail = (): void => reject(new ProglogError("UNAVAILABLE", "there is no leader"));
      const machine = stage.cluster.leader();
      const served = machine && stage.servedBy(machine);
      if (machine === undefined || served === undefined) {
        fail();
        return;
      }
      const { process } = machine;
      const { life } = process;
      const watch = (): void => {
        if (process.isUp && process.life === life) cancel = stage.world.after(PAUSE_MS, watch);
        else fail();
      };
      let cancel = stage.world.after(PAUSE_MS, watch);
      const respond = async (): Promise<void> => resolve(await work(served));
      machine.run(
        () =>
          void respond()
            .catch(reject)
            .finally(() => cancel()),
        true,
      );
    });
  }
}
