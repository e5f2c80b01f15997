import { connect } from "proglog";
import { startWebhooks } from "./webhooks.mjs";

const client = connect();
const { front, running } = await startWebhooks(client, { urlOf: () => process.argv[2] });
front.listen(3000, "127.0.0.1");
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => client.close());
await running;
