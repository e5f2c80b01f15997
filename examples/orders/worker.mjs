import { connect } from "proglog";
import { bill } from "./billing.mjs";

const client = connect();
const billing = client.topic("orders").consumer("billing", { attempts: 5 });
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => billing.close());
await billing.run(bill, { concurrency: 50 });
await client.close();
