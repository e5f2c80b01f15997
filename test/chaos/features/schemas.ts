/**
 * Each server gets registrations, and a topic validates its records.
 *
 * - An id or a version never has two schemas, and every server has an acknowledged one at once.
 * - The topic has no invalid record, and refuses no valid one.
 */
import { hasCode } from "../../../src/base/index.ts";
import { Ledger } from "../../schemas/ledger.ts";
import { RegistryApi } from "../../schemas/registry-api.ts";
import { perMinute } from "../minimums.ts";
import type { Part, Scene } from "./feature.ts";
import { patiently } from "../wait.ts";

const TOPIC = "validated";
const TIMEOUT_MS = 5_000;
const REST_MS_MAX = 600;
const REGISTERED = "schemas registered";
const REFUSED = "invalid records refused";

export function schemas(scene: Scene): Part {
  const { lab, journal, signal } = scene;
  const violate = (message: string): void => journal.violate("schemas", message);
  const ledger = new Ledger(violate);
  const apiAt = (at: number): RegistryApi =>
    new RegistryApi(lab.addresses[at % lab.replicas] ?? "", TIMEOUT_MS);
  const client = lab.client(TIMEOUT_MS);
  let isPrepared = false;

  const register = async (at: number): Promise<void> => {
    if (await ledger.register(apiAt(at), apiAt(at + 1))) journal.count(REGISTERED);
  };
  const append = async (): Promise<void> => {
    if (!isPrepared) {
      await apiAt(0).register(`${TOPIC}-value`, {
        schemaType: "JSON",
        schema: '{"type":"number"}',
      });
      await client
        .createTopic(TOPIC, { settings: { "schema.validation": "value" } })
        .catch((error: unknown) => {
          if (!hasCode(error, "TOPIC_EXISTS")) throw error;
        });
      isPrepared = true;
    }
    for (const value of ["1", "true"]) {
      await client
        .topic(TOPIC)
        .produce({ value })
        .catch((error: unknown) => {
          if (!hasCode(error, "INVALID_ARGUMENT")) throw error;
          if (value === "1") violate(`a valid record was refused: ${error.message}`);
          else journal.count(REFUSED);
        });
    }
  };
  const repeat = async (step: () => Promise<void>): Promise<void> => {
    while (!signal.aborted) {
      await step().catch(() => undefined);
      await scene.rest(REST_MS_MAX);
    }
  };
  return {
    needs: { [REGISTERED]: perMinute(5), [REFUSED]: perMinute(3) },
    run: () =>
      Promise.all([repeat(append), ...lab.core.map((_, at) => repeat(() => register(at)))]),
    async judge() {
      if (!isPrepared) return;
      for (const at of lab.core.keys()) {
        await patiently(() => ledger.compare(apiAt(at)));
      }
      await patiently(async () => {
        for await (const record of client.topic(TOPIC).records({ consistency: "linearizable" })) {
          if (record.text() !== "1") violate(`offset ${record.offset} of ${TOPIC} is invalid`);
        }
      });
    },
    close: () => client.close(),
  };
}
