import { connect } from "proglog";
import { createWebServer } from "./web-server.mjs";

const client = connect();
const retention = { ms: 86_400_000, keepUnfinished: true }; // delete finished orders after a day
await client.createTopic("orders", { ifMissing: true, retention });
await client.createTopic("invoices", { ifMissing: true });
const webServer = createWebServer(client).listen(process.env.PORT ?? 3000, "127.0.0.1", () => {
  console.log(`http://127.0.0.1:${webServer.address().port}`);
});
