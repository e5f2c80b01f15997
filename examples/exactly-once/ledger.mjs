export const SCHEMA = `
  create table if not exists balances (account text primary key, cents bigint not null);
  create table if not exists booked_payments (id text primary key)`;

/**
 * Adds a payment to the balance of its account, unless that has happened before.
 *
 * The producer gives each payment a unique id. The id and the balance are written in one transaction: after a crash,
 * the database has both or neither. An offset cannot serve as the id, because a restored log reuses offsets.
 */
export async function book(pool, payment) {
  const account = new TextDecoder().decode(payment.key);
  const { id, cents } = payment.json();
  if (typeof id !== "string" || id === "") {
    throw new Error("a payment needs a unique string as its id");
  }
  const database = await pool.connect();
  try {
    await database.query("begin");
    // If two workers have the same payment, the second insert waits for the first transaction.
    const { rowCount } = await database.query(
      "insert into booked_payments values ($1) on conflict do nothing",
      [id],
    );
    const isNew = rowCount === 1;
    if (isNew) {
      await database.query(
        `insert into balances values ($1, $2)
         on conflict (account) do update set cents = balances.cents + $2`,
        [account, cents],
      );
    }
    await database.query("commit");
    database.release();
    return isNew;
  } catch (error) {
    // Closing the connection rolls the transaction back.
    database.release(error);
    throw error;
  }
}
