import pg from "pg";
import { connect } from "proglog";
import { book, SCHEMA } from "./ledger.mjs";

// PGHOST, PGUSER and the like name the database, and PROGLOG_ADDRESS the log.
const pool = new pg.Pool({ max: 10 });
pool.on("error", (error) => console.error(`an idle connection failed: ${error.message}`));
// Workers that start together would otherwise race for the tables.
await pool.query(`select pg_advisory_xact_lock(1); ${SCHEMA}`);

const client = connect();
// A payment that became a dead letter would be passed by later ones, so it holds up its account instead.
const ledger = client.topic("payments").consumer("ledger", { attempts: Infinity, leaseMs: 2_000 });
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => ledger.close());
await ledger.run(async (payment) => {
  const isNew = await book(pool, payment);
  console.log(`${isNew ? "booked" : "skipped"} ${payment.partition}/${payment.offset}`);
});
await Promise.all([client.close(), pool.end()]);
