import { fdatasyncSync, openSync, writeSync } from "node:fs";
import { createServer } from "node:http";
import { createServer as createSocketServer } from "node:net";
import type { AddressInfo } from "node:net";
import { argv } from "node:process";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import type {
  handleBidiStreamingCall,
  handleServerStreamingCall,
  handleUnaryCall,
  ServerWritableStream,
} from "@grpc/grpc-js";
import { LOG_METHODS } from "../../src/protocols/api/index.ts";
import * as limits from "../../src/protocols/grpc/limits.ts";
import { widenWindows } from "../../src/protocols/grpc/server.ts";
import { Frames } from "../../src/protocols/kafka/frames.ts";
import { takeFrames } from "../../src/protocols/kafka/testing/take-frames.ts";
import { LoopWatch } from "../support/loop-watch.ts";
import { answerParent } from "./answer-parent.ts";

/**
 * A grpc-js server with the log's methods but without a log, and with the options of the real
 * server. Its speed is the upper limit for any server that uses grpc-js. It does the same for HTTP
 * with `node:http`, and for Kafka's clients with `node:net`.
 */
const server = new Server({
  "grpc.max_receive_message_length": limits.grpcMessageBytesMax,
  "grpc.max_concurrent_streams": limits.connectionStreamsMax,
  "grpc.enable_channelz": 0,
});

/** The message that a server stream sends, and how often; 0: the stream stays idle. */
let outgoing = { message: Buffer.alloc(0), count: 0 };

const file = openSync(argv[2] ?? "", "w");
let fileBytes = 0;

const echoUnary: handleUnaryCall<Buffer, Buffer> = (call, callback) => callback(null, call.request);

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

const sendMany: handleServerStreamingCall<Buffer, Buffer> = (call) => {
  if (outgoing.count > 0) send(call, outgoing.message, outgoing.count);
};

function send(call: ServerWritableStream<Buffer, Buffer>, message: Buffer, count: number): void {
  for (let left = count; left > 0;) {
    left -= 1;
    if (call.write(message)) continue;
    const after = left;
    call.once("drain", () => send(call, message, after));
    return;
  }
  call.end();
}

server.addService(LOG_METHODS, {
  Produce: echoUnary,
  Consume: echoDurably,
  CreateProducer: echoUnary,
  GetServers: echoUnary,
  GetOffsets: echoUnary,
  ProduceStream: echoDuplex,
  ProduceBatches: echoDuplex,
  ConsumeStream: sendMany,
  ConsumeBatches: sendMany,
});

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

/** The length, the id of the request, and fields that are all 0 if a Heartbeat has succeeded. */
const KAFKA_ANSWER_BYTES = 16;
const kafka = createSocketServer((socket) => {
  const frames = new Frames();
  socket.on("data", (chunk: Buffer) => {
    for (const frame of takeFrames(frames, chunk)) {
      const answer = Buffer.alloc(KAFKA_ANSWER_BYTES);
      answer.writeInt32BE(KAFKA_ANSWER_BYTES - Frames.LENGTH_BYTES);
      frame.copy(answer, Frames.LENGTH_BYTES, 4, 8);
      socket.write(answer);
    }
  });
  // The clients end without closing their connections.
  socket.on("error", () => socket.destroy());
});
await new Promise<void>((resolve) => kafka.listen(0, "127.0.0.1", resolve));

const loop = new LoopWatch();

answerParent(
  {
    address: () => `127.0.0.1:${port}`,
    httpAddress: () => `127.0.0.1:${(http.address() as AddressInfo).port}`,
    kafkaAddress: () => `127.0.0.1:${(kafka.address() as AddressInfo).port}`,
    setHttpAnswer: (answer: string) => {
      httpAnswer = answer;
    },
    watchLoop: () => loop.start(),
    loopDelay: () => loop.read(),
    setOutgoing: (next: typeof outgoing) => {
      outgoing = { message: Buffer.from(next.message), count: next.count };
    },
  },
  () => {
    http.close();
    http.closeAllConnections();
    server.forceShutdown();
    return Promise.resolve();
  },
);
