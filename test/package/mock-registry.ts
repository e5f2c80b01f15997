/** A mock of the npm registry with one publishable package, and of GitHub's OIDC token endpoint. */
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { createGunzip } from "node:zlib";

const ID_TOKEN = "id-token";
const PUBLISH_TOKEN = "publish-token";

/** What `npm publish` sends. */
interface Publication {
  readonly access: string;
  readonly versions: Readonly<Record<string, { readonly repository: { readonly url: string } }>>;
  readonly _attachments: Readonly<Record<string, { readonly data: string }>>;
}

type Response = readonly [status: number, body: unknown];

export class MockRegistry {
  url = "";
  readonly published: Publication[] = [];
  /** The vulnerable version range of each package. */
  readonly vulnerable: Map<string, string> = new Map([["minimist", "<0.2.4"]]);
  /** The packages and versions in each audit request. */
  readonly audits: Record<string, string[]>[] = [];
  auditStatus = 200;
  hasTrustedPublisher = false;

  static async start(t: TestContext): Promise<MockRegistry> {
    const registry = new MockRegistry();
    const server = createServer((request, response) => {
      void registry
        .#respond(request)
        .then(([status, body]) =>
          response
            .writeHead(status, { "content-type": "application/json" })
            .end(JSON.stringify(body)),
        );
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
    registry.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    return registry;
  }

  /** Environment variables that point npm here, as if it ran in a job with `id-token: write`. */
  get env(): Record<string, string> {
    return {
      npm_config_registry: this.url,
      npm_config_update_notifier: "false",
      GITHUB_ACTIONS: "true",
      ACTIONS_ID_TOKEN_REQUEST_URL: `${this.url}id-token`,
      ACTIONS_ID_TOKEN_REQUEST_TOKEN: "mock",
    };
  }

  async #respond(request: IncomingMessage): Promise<Response> {
    const path = decodeURIComponent(new URL(request.url ?? "", this.url).pathname);
    const token = request.headers.authorization?.replace("Bearer ", "");
    switch (`${request.method} ${path}`) {
      case "GET /id-token":
        return [200, { value: ID_TOKEN }];
      case "POST /-/npm/v1/oidc/token/exchange/package/@example/proglog":
        if (!this.hasTrustedPublisher || token !== ID_TOKEN) return [404, {}];
        return [201, { token: PUBLISH_TOKEN }];
      case "PUT /@example/proglog":
        if (token !== PUBLISH_TOKEN) return [401, {}];
        this.published.push((await json(request)) as Publication);
        return [200, {}];
      case "GET /@example/proglog":
        if (this.published.length === 0) return [404, {}];
        return [200, { ...this.published[0], _attachments: undefined }];
      case "POST /-/npm/v1/security/advisories/bulk":
        this.audits.push((await json(request.pipe(createGunzip()))) as Record<string, string[]>);
        return [this.auditStatus, this.#advisories()];
      default:
        return [404, {}];
    }
  }

  #advisories(): object {
    const advisory = { title: "A flaw", severity: "low", url: "https://advisory.invalid" };
    return Object.fromEntries(
      [...this.vulnerable]
        .filter(([name]) => name in (this.audits.at(-1) ?? {}))
        .map(([name, range], id) => [name, [{ ...advisory, id, vulnerable_versions: range }]]),
    );
  }
}
