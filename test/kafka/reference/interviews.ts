import { askAboutCluster, askAboutConnections, askToCreateOnFirstUse } from "./ask-connections.ts";
import {
  askAboutUnknownGroups,
  askAsMember,
  askAsStaticMember,
  askAsTwoMembers,
} from "./ask-groups.ts";
import { askAsOperator, askForPages } from "./ask-operators.ts";
import { askAboutQuotas } from "./ask-quotas.ts";
import { askAsProducer, askForOffsets, askToFetch, askToProduce } from "./ask-records.ts";
import { askInSessions } from "./ask-sessions.ts";
import {
  askAboutSettings,
  askAboutSpellings,
  askAboutTools,
  askToChangeTopics,
  askToCreateTopics,
} from "./ask-topics.ts";
import { askAboutTransactions } from "./ask-transactions.ts";
import {
  askAboutOddGroups,
  askAboutOddRecords,
  askAboutOddTopics,
  askWithOddBytes,
} from "./ask-unusual.ts";
import { Interview } from "./interview.ts";
import type { Answers } from "./interview.ts";

const PARTS: readonly ((interview: Interview) => Promise<void>)[] = [
  askAboutConnections,
  askAboutCluster,
  askToProduce,
  askAsProducer,
  askToFetch,
  askForOffsets,
  askAboutUnknownGroups,
  askAsMember,
  askAsTwoMembers,
  askAsStaticMember,
  askToCreateTopics,
  askToChangeTopics,
  askAboutSettings,
  askAboutSpellings,
  askAboutTools,
  askForPages,
  askAsOperator,
  askAboutQuotas,
  askWithOddBytes,
  askAboutOddRecords,
  askAboutOddTopics,
  askAboutOddGroups,
  askToCreateOnFirstUse,
  askAboutTransactions,
  askInSessions,
];

/**
 * Asks all questions, one after the other, of an empty server that creates topics on first use and has
 * no delay before the first rebalance of a group.
 */
export async function interviewServer(address: string): Promise<Answers> {
  const interview = new Interview(address);
  for (const ask of PARTS) await ask(interview);
  return interview.answers;
}
