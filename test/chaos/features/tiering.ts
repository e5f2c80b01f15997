/**
 * Servers of this version keep only a few segments, so the other features read cold records. At the end,
 * the servers fetch everything back, and `appends` compares their files.
 */
import { ClusterClient } from "../../../src/clients/node/index.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const LOOK_MS = 1_000;
const FETCHED = "servers that have fetched cold records";

export function tiering({ lab, journal, signal }: Scene): Part {
  if (!lab.isTiered) return {};
  const untilFetched = async (address: string): Promise<void> => {
    await using operator = new ClusterClient(`ipv4:${address}`, { timeoutMs: LOOK_MS });
    while (!signal.aborted) {
      const status = await operator.ask("GetServerStatus", {}, { signal }).catch(() => undefined);
      if ((status?.disk.tiering?.fetchedBytes ?? 0) > 0) {
        journal.count(FETCHED);
        return;
      }
      await waitUnless(LOOK_MS, signal);
    }
  };
  return {
    needs: [FETCHED],
    run: () => Promise.all(lab.addresses.map(untilFetched)),
  };
}
