import { type Profile, PROFILES } from "../../src/cluster/gossip/index.ts";

/** The production profile with shorter delays: a regular shutdown takes 0.3 s instead of 3.4 s. */
export const PROMPT_GOSSIP: Profile = {
  ...PROFILES.lan,
  gossipIntervalMs: 20,
  leavePauseMs: 40,
  leaveAnswerMs: 40,
};
