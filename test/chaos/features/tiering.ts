/**
 * Servers of this version keep only a few segments, so the other features read cold records. At the end,
 * the servers fetch everything back, and `appends` compares their files.
 */
import { ClusterClient } from "../../../src/clients/node/index.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const LOOK_MS = 1_000;
const FETCHED = "seconds in which a server fetched cold records";

export function tiering({ lab, journal, signal }: Scene): Part {
  if (!lab.isTiered) return { needs: {} };
  const countFetches = async (address: string): Promise<void> => {
    await using operator = new ClusterClient(`ipv4:${address}`, { timeoutMs: LOOK_MS });
    let bytesBefore = 0;
    while (!signal.aborted) {
      const status = await operator.ask("GetServerStatus", {}, { signal }).catch(() => undefined);
      const bytes = status?.disk.tiering?.fetchedBytes ?? bytesBefore;
      // A restart resets the server's counter.
      if (bytes > 0 && bytes !== bytesBefore) journal.count(FETCHED);
      bytesBefore = bytes;
      await waitUnless(LOOK_MS, signal);
    }
  };
  return {
    needs: { [FETCHED]: perMinute(3) },
    run: () => Promise.all(lab.addresses.map(countFetches)),
  };
}
