import type { Lab } from "../lab.ts";
import type { Watch } from "../watch.ts";
import { waitUnless } from "../wait.ts";
import type { Fault } from "./stage.ts";

/** The exit code of a server that was removed. */
const REMOVED = 77;
const VOTER_PATIENCE_MS = 60_000;
const END_PATIENCE_MS = 5_000;
/** The time until the leader has been asked again. */
const SETTLE_MS = 500;

export const MEMBER_FAULTS: readonly Fault[] = [
  {
    kind: "member",
    track: "disk",
    title: "an additional server joins, becomes a voter, and is removed",
    async run(stage) {
      const { lab, watch } = stage;
      const spare = lab.place(lab.replicas);
      stage.target = spare.name;
      if (spare.server === undefined) lab.start(spare.at);
      await stage.until(() => watch.hasCaughtUp(spare.at, 0), VOTER_PATIENCE_MS);
      await stage.hold(500, 4_000);
      if (!stage.isOver) await retire(lab, watch, stage.signal);
      return true;
    },
  },
  {
    kind: "transfer",
    track: "disk",
    title: "an operator transfers the leadership",
    async run(stage) {
      const { name } = stage.pick() ?? { name: "" };
      stage.target = name;
      await using operator = stage.lab.operator();
      await operator.ask("TransferLeadership", { to: name }).catch(() => undefined);
      return name !== "";
    },
  },
];

/**
 * Removes the spare server from the cluster and deletes its data, unless the signal is aborted
 * before.
 */
export async function retire(lab: Lab, watch: Watch, signal: AbortSignal): Promise<void> {
  const spare = lab.place(lab.replicas);
  spare.mayEnd = [REMOVED];
  if (!(await remove(lab, watch, spare.name, signal))) return;
  const end = performance.now() + END_PATIENCE_MS;
  while (spare.server !== undefined && performance.now() < end) await waitUnless(100, signal);
  await lab.end(spare.at, "SIGKILL");
  // It may have been added while it was being removed. As a member, it must keep its data.
  if (!(await remove(lab, watch, spare.name, signal))) return;
  lab.wipe(spare.at);
  spare.mayEnd = [];
}

/**
 * Repeats the request until the leader no longer lists the server as a member. Returns false if the
 * signal was aborted before.
 */
async function remove(lab: Lab, watch: Watch, name: string, signal: AbortSignal): Promise<boolean> {
  const isOut = (): boolean =>
    watch.leader() !== undefined && watch.members().every((member) => member.name !== name);
  while (!signal.aborted) {
    await using operator = lab.operator();
    await operator.ask("RemoveMember", { name, force: false }).catch(() => undefined);
    await waitUnless(SETTLE_MS, signal);
    if (isOut()) return true;
  }
  return false;
}
