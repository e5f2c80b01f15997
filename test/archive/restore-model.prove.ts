import type { Proof } from "../prove/proof.ts";
import { total } from "../prove/proof.ts";
import { runRestoreModel } from "./restore-model.ts";

const PARTS = 10;
const PROGRAMS = 100;

export const proof: Proof = {
  name: "restore-model",
  title: "random logs, archived from two servers and restored at many targets, beside a model",
  parts: PARTS,
  isInProcess: true,
  async run(part) {
    const all = { programs: PROGRAMS, restored: 0, rejected: 0 };
    for (let seed = part * PROGRAMS; seed < (part + 1) * PROGRAMS; seed++) {
      const { restored, rejected } = await runRestoreModel(seed, 20);
      all.restored += restored;
      all.rejected += rejected;
    }
    return all;
  },
  summary(parts) {
    const counted = Object.keys(parts[0] ?? {}).map((name) => `${name} ${total(parts, name)}`);
    return `no difference (${counted.join(", ")})`;
  },
};
