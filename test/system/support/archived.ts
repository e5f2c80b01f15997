import { until } from "../kafka/tools/until.ts";

/** Resolves when the leader at this address has archived all committed entries. */
export async function untilArchivedAt(address: string): Promise<void> {
  await until("the archive has everything", async () => {
    const answer = await fetch(`http://${address}/v1/status`);
    const { archive } = (await answer.json()) as { archive: { lag_ms: number | null } };
    return archive.lag_ms === 0 ? archive : undefined;
  });
}
