import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "proglog";
import { startExports } from "./exports.mjs";

const client = connect();
const { http, done, close } = await startExports(client, {
  async writeReport(tenant, report, signal) {
    console.log(`exporting ${tenant}/${report}`);
    await sleep(5_000, undefined, { signal }); // query your data, and upload the file
    return `${tenant}/${report}.csv`;
  },
  reindex: (tenant) => console.log(`indexing the files of ${tenant}`),
  monitor: ({ finished, dead, cancelled }) => console.log({ finished, dead, cancelled }),
});
// With `once`, a second signal would end the process before its exports have finished.
for (const signal of ["SIGINT", "SIGTERM"]) {
  process.on(signal, () => {
    console.log("finishing the running exports");
    close();
  });
}
http.listen(process.env.PORT ?? 3000, "127.0.0.1", () => {
  console.log(`http://127.0.0.1:${http.address().port}/acme/`);
});
await done;
await client.close();
