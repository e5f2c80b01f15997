import { connect } from "proglog";
import { createFront } from "./front.mjs";

const client = connect();
await client.createTopic("orders", { ifMissing: true });
await client.createTopic("invoices", { ifMissing: true });
const front = createFront(client).listen(process.env.PORT ?? 3000, "127.0.0.1", () => {
  console.log(`http://127.0.0.1:${front.address().port}`);
});
