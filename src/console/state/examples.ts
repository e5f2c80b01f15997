/** The code that empty pages offer. The name of a topic has no character that a shell or JavaScript interprets. */

const TLS_FLAGS = " --cacert ca.pem --cert client.pem --key client-key.pem";

function program(...lines: readonly string[]): string {
  const start = `const log = connect(${JSON.stringify(location.origin)});`;
  return ['import { connect } from "proglog/browser";', "", start, ...lines].join("\n");
}

/** `create`: the topic may not exist yet. */
export function appendExamples(topic: string, create = false): Record<string, string> {
  const url = `${location.origin}/v1/records?topic=${topic}&partition=all${create ? "&create=true" : ""}`;
  const tls = location.protocol === "https:" ? ` \\\n ${TLS_FLAGS}` : "";
  const options = `{ partition: "all"${create ? ", create: true" : ""} }`;
  const creation = create ? `npx proglog topic create ${topic}\n` : "";
  return {
    curl: `curl '${url}'${tls} \\\n  -H 'content-type: application/json' \\\n  -d '{"key": "ada", "value": "a book"}'`,
    JavaScript: program(
      `const topic = log.topic("${topic}", ${options});`,
      'await topic.produce({ key: "ada", value: "a book" });',
    ),
    CLI: `${creation}echo 'ada:a book' | npx proglog produce -t ${topic} -p all -K :`,
  };
}

export function consumeExamples(topic: string): Record<string, string> {
  return {
    CLI: `npx proglog consume -t ${topic} --group billing --follow`,
    JavaScript: program(
      `const billing = log.topic("${topic}").consumer("billing");`,
      "await billing.run((record) => console.log(record.text()));",
    ),
  };
}
