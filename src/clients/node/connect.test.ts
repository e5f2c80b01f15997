import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Client, connect, type ConnectOptions, type ProglogError } from "./index.ts";
import { FakeCluster } from "./testing/fake-cluster.ts";
import { FakeLogServer } from "./testing/fake-log-server.ts";

/** Sets variables during a synchronous call. */
function connectWith(env: Readonly<Record<string, string>>, options?: ConnectOptions): Client {
  const before = process.env;
  process.env = env;
  try {
    return options === undefined ? connect() : connect(options);
  } finally {
    process.env = before;
  }
}

describe("connect without an address", () => {
  test("uses PROGLOG_ADDRESS", async () => {
    await using server = await FakeLogServer.start();
    server.add("0");
    assert.throws(() => connectWith({ PROGLOG_ADDRESS: `"${server.address}"\r` }), {
      code: "CONFIGURATION",
      message: /^PROGLOG_ADDRESS: .*has quotes or white space/,
    });
    for (const address of [server.address, `dns:${server.address}`]) {
      await using client = connectWith({ PROGLOG_ADDRESS: address });
      assert.equal((await client.read(0)).text(), "0");
      await using patient = connectWith({ PROGLOG_ADDRESS: address }, { timeoutMs: 60_000 });
      assert.equal((await patient.read(0)).text(), "0");
    }
  });

  test("reads in the rack of PROGLOG_RACK, unless the option names another", async () => {
    await using cluster = await FakeCluster.start(3);
    for (const [at, server] of cluster.servers.entries()) {
      cluster.racks.set(server, `r${at}`);
      server.add(`from ${at}`);
    }
    const env = { PROGLOG_ADDRESS: cluster.address, PROGLOG_RACK: "r0" };
    await using byVariable = connectWith(env);
    assert.equal((await byVariable.read(0)).text(), "from 0");
    await using byOption = connectWith(env, { rack: "r2" });
    assert.equal((await byOption.read(0)).text(), "from 2");
    assert.throws(() => connectWith(env, { rack: 1 as never }), { code: "INVALID_ARGUMENT" });
  });

  test('rejects a partition other than "all", and "all" for its own topic', async () => {
    await using server = await FakeLogServer.start();
    const given = (options: object): Client =>
      connectWith({ PROGLOG_ADDRESS: server.address }, options);
    assert.throws(() => given({ partition: 1 }), /can only be "all"/);
    assert.throws(() => given({ partition: "all", topic: "a" }), /use client\.topic\("a"\)/);
  });

  test("names the invalid variable in the error", () => {
    for (const [name, value, words] of [
      ["PROGLOG_ADDRESS", "http://a:8080", /PROGLOG_ADDRESS: .*remove http:/],
      ["PROGLOG_RACK", "eu west", /PROGLOG_RACK: .*"eu west" is not a rack name/],
      ["PROGLOG_TLS_CA_FILE", "$HOME/ca.pem", /PROGLOG_TLS_CA_FILE: .*\$HOME/],
      ["PROGLOG_TLS_CA_FILE", "/nowhere/ca.pem", /\/nowhere\/ca\.pem/],
    ] as const) {
      assert.throws(() => connectWith({ [name]: value }), words);
    }
    // If the program passes its own TLS options, the TLS variables are not read.
    void connectWith({ PROGLOG_TLS_CA_FILE: "/nowhere" }, { tls: {} }).close();
  });

  test("rejects an explicit undefined, as from an unset variable", () => {
    assert.throws(() => connect(["a:1"] as never), /not an array: separate .* with commas/);
    for (const address of [undefined, null, 8400]) {
      const call = (): unknown => connect(address as unknown as string);
      assert.throws(call, /the address must be a string .*check that the variable is set/);
    }
  });
});

describe("an option that connect does not have", () => {
  const misspelt = { timeout: 5 } as ConnectOptions;
  const sentence = /^connect\(\) has no option "timeout"; its options are timeoutMs, tls, /;

  test("without an address: is an error", () => {
    assert.throws(
      () => connect(misspelt),
      (error: ProglogError) => {
        assert.equal(error.code, "INVALID_ARGUMENT");
        assert.match(error.message, sentence);
        return true;
      },
    );
  });

  test("with an address: is an error, unless its value is undefined", async () => {
    assert.throws(() => connect("127.0.0.1:1", misspelt), { message: sentence });
    await connect("127.0.0.1:1", { other: undefined } as ConnectOptions).close();
  });
});

test("a call rejects an unknown option, and names it", async () => {
  await using server = await FakeLogServer.start();
  await using client = connect(server.address);
  const wrong = { expectOffset: 0 } as object;
  const calls = {
    produce: () => client.produce({ value: "a" }, wrong),
    read: () => client.read(0, wrong),
    records: () => client.records(wrong),
    offsets: () => client.offsets(wrong),
    producer: () => client.producer(wrong),
    servers: () => client.servers(wrong),
  };
  for (const [name, call] of Object.entries(calls)) {
    const message = new RegExp(`^${name}\\(\\) has no option "expectOffset"; its options are`);
    await assert.rejects(async () => call(), { code: "INVALID_ARGUMENT", message });
  }
  assert.equal(server.calls.get("Produce"), undefined);
});

test("an invalid time limit, and an address that is no string, are rejected at once", () => {
  for (const timeoutMs of [NaN, -1, "5" as unknown as number]) {
    assert.throws(() => connect("127.0.0.1:1", { timeoutMs }), { code: "INVALID_ARGUMENT" });
  }
  const url = new URL("http://127.0.0.1:1") as unknown as string;
  assert.throws(() => connect(url), { code: "INVALID_ARGUMENT" });
});
