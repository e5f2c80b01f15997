import { connect } from "node:net";
import type { Socket } from "node:net";
import kafkajs from "kafkajs";
import type { Kafka } from "kafkajs";
import type { Lab } from "../lab.ts";

export interface KafkaSession extends Disposable {
  readonly kafka: Kafka;
}

/** Its end cuts all connections without a goodbye, as the crash of a program does. */
export function openKafka(lab: Lab): KafkaSession {
  const sockets = new Set<Socket>();
  let isOpen = true;
  const kafka = new kafkajs.Kafka({
    brokers: lab.core.map(({ host }) => `${host.address}:${host.kafkaPort}`),
    logLevel: kafkajs.logLevel.NOTHING,
    retry: { retries: 8, initialRetryTime: 50, maxRetryTime: 500 },
    socketFactory({ host, port, onConnect }) {
      if (!isOpen) throw new Error("the session has ended");
      const socket = connect({ host, port, noDelay: true }, onConnect);
      sockets.add(socket);
      return socket.once("close", () => sockets.delete(socket));
    },
  });
  return {
    kafka,
    [Symbol.dispose]() {
      isOpen = false;
      for (const socket of sockets) socket.destroy(new Error("the session has ended"));
    },
  };
}
