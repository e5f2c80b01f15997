export const SCHEMA = `
  create table if not exists balances (account text primary key, cents bigint not null);
  create table if not exists positions (
    account text,
    partition integer,
    last_offset bigint not null,
    primary key (account, partition)
  )`;

/**
 * Adds a payment to the balance of its account, unless that has happened before.
 *
 * The records of one account arrive in order, so its last offset tells a new record from a repeated one. The offset
 * and the balance change in one transaction: after a crash, the database has both or neither.
 */
export async function book(pool, payment) {
  const account = new TextDecoder().decode(payment.key);
  const { cents } = payment.json();
  const database = await pool.connect();
  try {
    await database.query("begin");
    // This locks the row. A worker that has lost its lease and continues cannot book beside the next one.
    const { rowCount } = await database.query(
      `insert into positions values ($1, $2, $3)
       on conflict (account, partition) do update set last_offset = $3 where positions.last_offset < $3`,
      [account, payment.partition, payment.offset],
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
