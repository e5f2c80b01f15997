/** Three servers of version 0.4.0 with tiering are upgraded and go back, while its features are in use. */
import { test } from "node:test";
import { makeFolder } from "../../support/program.ts";
import { needsClients } from "../kafka/kafka-clients.ts";
import { upgradeTiered } from "./upgrade-tiered.ts";

test(
  "a tiered cluster of 0.4.0 is upgraded and goes back, with delays, schemas and a group of the new protocol",
  needsClients("confluent"),
  (t) => upgradeTiered(makeFolder(t), { release: "0.4.0" }),
);
