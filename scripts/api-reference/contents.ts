/** What the API reference shows, and in which order. */

export const API_FOLDER = "docs/reference/api";

export interface Import {
  readonly name: string;
  /** The folder in `src/clients`. */
  readonly folder: string;
  readonly page: string;
  /** The page for everything but `main` and its options. */
  readonly typesPage?: string;
  readonly summary: string;
  /** The declarations that come first. */
  readonly main: readonly string[];
}

/** A type that several imports use is shown with the first. */
export const IMPORTS: readonly Import[] = [
  {
    name: "proglog",
    folder: "node",
    page: "proglog.md",
    typesPage: "types.md",
    summary:
      "The Node client. See also [the guide](../../client.md) and [client behaviour](../client.md).",
    main: [
      "connect",
      "Client",
      "Queue",
      "ActiveJob",
      "QueueWorker",
      "Topic",
      "WholeTopic",
      "ProducerRecord",
      "ReadRecord",
      "Producer",
      "Consumer",
      "Delivery",
      "Table",
      "TypedLog",
      "TypedTopic",
      "TypedProducer",
      "json",
      "text",
      "bytes",
      "ProglogError",
      "ClusterClient",
      "registerScheme",
    ],
  },
  {
    name: "proglog/browser",
    folder: "browser",
    page: "browser.md",
    summary:
      "The HTTP client for web pages. See also [how it differs](../client.md#the-browser-client).",
    main: ["connect", "HttpLog", "WholeTopic", "textOf"],
  },
  {
    name: "proglog/log",
    folder: "embedded",
    page: "log.md",
    summary: "A durable log without a server. See also [embedding](../../embedding.md).",
    main: ["openLog", "EmbeddedLog", "EmbeddedRecords"],
  },
  {
    name: "proglog/agent",
    folder: "embedded-server",
    page: "agent.md",
    summary:
      "A server inside your program. Its `AgentConfig` has the [server settings](../configuration.md), in camel case.",
    main: ["startAgent", "Agent", "loadConfig", "completeConfig", "letHeapGrow"],
  },
  {
    name: "proglog/testing",
    folder: "test-server",
    page: "testing.md",
    summary:
      "An in-process server for tests. See also [what it waits for](../client.md#the-test-server).",
    main: ["startTestServer", "TestServer"],
  },
];

/** Types that another page of the manual describes. */
export const DESCRIBED_ELSEWHERE: Readonly<Record<string, string>> = {
  AgentConfig: "../configuration.md",
  ControlMethodName: "../grpc.md#methods",
  ControlMethods: "../grpc.md#methods",
  ControlRequest: "../grpc.md#methods",
  ControlResponse: "../grpc.md#methods",
  ErrorCode: "../errors.md#codes",
};

export const CONVENTIONS = `## Conventions

- Errors are instances of [\`ProglogError\`](proglog.md#proglogerror). Each method lists its specific
  [error codes](../errors.md#codes). Any call to a server can also fail with a general one, such as \`UNAVAILABLE\`,
  \`NOT_LEADER\`, \`DEADLINE_EXCEEDED\`, \`UNAUTHENTICATED\` or \`PERMISSION_DENIED\`.
- Aborting a \`signal\` fails a client call with \`CANCELLED\`, or with \`DEADLINE_EXCEEDED\` for \`AbortSignal.timeout()\`.
- In the examples, \`client\` comes from \`connect()\`, \`server\` from \`startTestServer()\`, and \`log\` from \`openLog()\`.
- Some helper types appear in signatures but are not exported.`;
