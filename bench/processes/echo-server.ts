import { fdatasyncSync, openSync, writeSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { argv } from "node:process";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import type { handleBidiStreamingCall, handleUnaryCall } from "@grpc/grpc-js";
import { LOG_METHODS } from "../../src/api/codecs/index.ts";
import * as baseLimits from "../../src/base/limits.ts";
import * as limits from "../../src/protocols/grpc/limits.ts";
import { widenWindows } from "../../src/protocols/grpc/server.ts";
import { answerParent } from "./answer-parent.ts";

/**
 * A grpc-js server with the log's methods but without a log, and with the options of the real
 * server. Its speed is the upper limit for any server that uses grpc-js. It does the same for HTTP
 * with `node:http`.
 */
const server = new Server({
  "grpc.max_receive_message_length": baseLimits.grpcMessageBytesMax,
  "grpc.max_concurrent_streams": limits.connectionStreamsMax,
  "grpc.enable_channelz": 0,
});

const file = openSync(argv[2] ?? "", "w");
let fileBytes = 0;

/** One write, one fdatasync and one round trip. */
const echoDurably: handleUnaryCall<Buffer, Buffer> = (call, callback) => {
  fileBytes += writeSync(file, call.request, 0, call.request.length, fileBytes);
  fdatasyncSync(file);
  callback(null, call.request);
};

const echoDuplex: handleBidiStreamingCall<Buffer, Buffer> = (call) => {
  call.on("data", (message: Buffer) => {
    if (call.write(message)) return;
    call.pause();
    call.once("drain", () => call.resume());
  });
  call.on("end", () => call.end());
};

server.addService(LOG_METHODS, { Consume: echoDurably, ProduceStream: echoDuplex });

const port = await new Promise<number>((resolve, reject) => {
  server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) => {
    if (error === null) resolve(bound);
    else reject(error);
  });
});

widenWindows(server);

/** The body of every HTTP answer. Request bodies are read and ignored. */
let httpAnswer = "";
const http = createServer((request, response) => {
  request.resume();
  request.once("end", () => {
    const length = Buffer.byteLength(httpAnswer);
    response.writeHead(200, { "content-type": "application/json", "content-length": length });
    response.end(httpAnswer);
  });
});
await new Promise<void>((resolve) => http.listen(0, "127.0.0.1", resolve));

answerParent(
  {
    address: () => `127.0.0.1:${port}`,
    httpAddress: () => `127.0.0.1:${(http.address() as AddressInfo).port}`,
    setHttpAnswer: (answer: string) => {
      httpAnswer = answer;
    },
  },
  () => {
    http.close();
    http.closeAllConnections();
    server.forceShutdown();
    return Promise.resolve();
  },
);
