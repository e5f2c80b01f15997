/** Carries the clients' calls. Unlike `Stage.call`, it has no timeout, so a call cannot take effect after its step. */
import { encodeBatch, ProglogError } from "../../src/base/index.ts";
import { worldsError } from "../compaction/stage.ts";
import type { Served } from "../queues/server.ts";
import type { Stage } from "../queues/stage.ts";
import { isolateLeader } from "../replica/storage-faults.ts";

export const FENCES = "fences";
const PAUSE_MS = 150;
const LOSS_CHANCE = 0.04;
const RESTART_MS = 200;
/** No fault explains these errors, because the clients send only valid requests. */
const UNEXPECTED = ["INVALID_ARGUMENT", "UNKNOWN_GROUP", "PERMISSION_DENIED"];

type Work<T> = (served: Served) => Promise<T>;

/** Whether servers and clients repeat a call after this error. The failed call must then have had no effect. */
export function isRepeatable({ code, notAppended }: ProglogError): boolean {
  return code === "NOT_LEADER" || notAppended;
}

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
    const outcome = await this.attempt(work);
    const isLost = this.#stage.isStormy && this.#stage.chance(LOSS_CHANCE);
    return outcome instanceof ProglogError || isLost ? undefined : outcome;
  }

  /** Resolves with the response or the error. */
  async attempt<T>(work: Work<T>): Promise<T | ProglogError> {
    try {
      return await (this.#restored ? work(this.#restored) : this.#atLeader(work));
    } catch (caught) {
      const error = worldsError(caught);
      const { code, message } = error;
      if (UNEXPECTED.includes(code)) throw caught;
      this.lastError = message;
      this.#needsFence = true;
      return error;
    }
  }

  /** During the storm, the leader crashes or is cut off within about one commit from now. */
  deposeSoon(): void {
    const stage = this.#stage;
    const { cluster, world } = stage;
    if (this.#restored !== undefined) return;
    world.after(stage.below(stage.pick(3, 15, 60)), () => {
      const leader = cluster.leader();
      if (leader === undefined || !stage.isStormy) return;
      if (stage.chance(0.6)) {
        isolateLeader(cluster);
        return;
      }
      cluster.crash(leader, "kill");
      cluster.restartLater(leader, RESTART_MS);
    });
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
    await this.surely<unknown>(({ replica }) => {
      const nowMs = this.#stage.world.clock().now();
      if (replica.appends.admission.room().diskRejection("records") !== undefined) {
        // A full disk still accepts a change of settings.
        const settings = { "retention.ms": String(Math.ceil(nowMs)) };
        return replica.appends.changeTopic({ kind: "set", name: FENCES, settings });
      }
      const batch = encodeBatch([{ value: null }], { nowMs });
      return replica.appends.appendBatch(batch, { to: { topic: FENCES, partition: 0 } });
    });
    this.#needsFence = false;
  }

  #atLeader<T>(work: Work<T>): Promise<T> {
    const stage = this.#stage;
    return new Promise((resolve, reject) => {
      const fail = (): void => reject(new ProglogError("UNAVAILABLE", "the leader has crashed"));
      const machine = stage.cluster.leader();
      const served = machine && stage.servedBy(machine);
      if (machine === undefined || served === undefined) {
        reject(new ProglogError("NOT_LEADER", "there is no leader"));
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
