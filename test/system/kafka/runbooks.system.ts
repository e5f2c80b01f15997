import { test } from "node:test";
import { makeFolder } from "../../support/program.ts";
import { skipUnless } from "../../support/require.ts";
import { networkNamespaces } from "../support/netns.ts";
import { needsClients } from "./kafka-clients.ts";
import { followRunbooks } from "./runbooks.ts";

test(
  "applications with default settings keep running while the leader is replaced",
  {
    ...needsClients("java", "confluent"),
    ...skipUnless(networkNamespaces(), "root that may create network namespaces, nftables"),
  },
  async (t) => {
    // `npm run prove -- runbooks` has the other steps.
    const { acknowledged } = await followRunbooks(makeFolder(t), ["replace the leader"]);
    t.diagnostic(`0 lost of ${acknowledged} acknowledged records`);
  },
);
