import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { Lab } from "./lab.ts";
import { startFromEmpty } from "./starts.ts";

export const proof: Proof = {
  name: "archive-starts",
  title: "100 starts from an empty directory with archive-restore lose nothing",
  parts: 1,
  async run() {
    await using lab = await Lab.open();
    return await startFromEmpty(lab, 100, 9);
  },
  summary: (parts) =>
    `${total(parts, "starts")} starts kept ${total(parts, "records")} records and a consumer's progress; ` +
    `ready after ${total(parts, "medianMs")} ms (median), the last after ${total(parts, "lastMs")} ms`,
};
