import type { TestServer } from "../index.ts";

export const HOUR_MS = 3_600_000;
export const DAY_MS: number = 24 * HOUR_MS;

/** For workers whose handlers fail on purpose. */
export const QUIET = { onError: (): void => undefined };

interface Readable {
  records(): AsyncIterable<{ text(): string | null }>;
}

export async function textsOf(topic: Readable): Promise<(string | null)[]> {
  const texts = [];
  for await (const record of topic.records()) texts.push(record.text());
  return texts;
}

export async function textsIn(server: TestServer, topic: string): Promise<string[]> {
  return (await server.records(topic)).map((record) => record.text());
}
