import { test } from "node:test";
import { LAST_RELEASE } from "../../fixtures/recorded.ts";
import { needsClients } from "../kafka/kafka-clients.ts";
import { SORTED_RUN } from "./features/index.ts";
import { runRollback } from "./rollback.ts";

const title = `a cluster of ${LAST_RELEASE} is partly upgraded, rolled back and upgraded, with its features in use`;
test(title, needsClients("confluent"), (t) => runRollback(t, SORTED_RUN));
