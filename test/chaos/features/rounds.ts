/** For features that work in rounds, and complete each step in spite of the faults. */
import { setTimeout as sleep } from "node:timers/promises";
import { ProglogError } from "../../../src/base/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import type { Scene } from "./feature.ts";

const PAUSE_MS = 250;
/** How long a call is repeated after the faults have ended. */
const PATIENCE_MS = 60_000;

/** Repeats a call during the faults, and for a limited time after them. */
export async function persist<T>(scene: Scene, call: () => Promise<T>): Promise<T> {
  for (let endMs = Infinity; ;) {
    try {
      return await call();
    } catch (caught) {
      if (scene.signal.aborted) endMs = Math.min(endMs, performance.now() + PATIENCE_MS);
      if (!(caught instanceof ProglogError) || performance.now() > endMs) throw caught;
      await sleep(PAUSE_MS);
    }
  }
}

/** Gives each round a new topic, and deletes it afterwards, because its markers would keep all later segments. */
export async function inNewTopics(
  scene: Scene,
  { prefix, partitions }: { readonly prefix: string; readonly partitions: number },
  round: (client: Client, name: string) => Promise<void>,
): Promise<void> {
  await using client = scene.lab.client();
  for (let number = 0; number === 0 || !scene.signal.aborted; number++) {
    const name = `${prefix}-${number}`;
    await persist(scene, () => client.createTopic(name, { partitions, ifMissing: true }));
    await round(client, name);
    await deleteTopic(scene, client, name);
  }
}

/** The topic may be missing. */
export function deleteTopic(scene: Scene, client: Client, name: string): Promise<void> {
  return persist(scene, () =>
    client.deleteTopic(name).catch((caught: unknown) => {
      if (ProglogError.from(caught).code !== "UNKNOWN_LOG") throw caught;
    }),
  );
}
