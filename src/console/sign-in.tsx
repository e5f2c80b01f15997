import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ProglogError } from "#clients/browser";
import { Button, Notice, PageHeader, sentence, TextField } from "./kit/index.ts";
import { signIn, type SignInRequest } from "./state/server.ts";

const TOKEN_ENDED = "Your token has expired or is no longer valid. Sign in again.";

/** The sign-in form. It is shown instead of the requested page if the server requires a password or a token. */
export function SignIn({ acceptsPassword, acceptsToken, hasTokenEnded }: SignInRequest): VNode {
  const [username, setUsername] = useState("");
  const [password, setPassword] = useState("");
  const [token, setToken] = useState("");
  const [problem, setProblem] = useState(hasTokenEnded ? TOKEN_ENDED : undefined);
  // A token takes precedence, because a password manager may have filled in the other fields.
  const usesToken = token !== "" || !acceptsPassword;
  const submit = (event: Event): void => {
    event.preventDefault();
    setProblem(undefined);
    signIn(usesToken ? { token } : { username, password }).catch((caught: unknown) =>
      setProblem(sentence(ProglogError.from(caught).message)),
    );
  };
  return (
    <main class="sign-in">
      <form class="card" onSubmit={submit}>
        <PageHeader title="Sign in" />
        {acceptsPassword && (
          <>
            <TextField
              label="User"
              autocomplete="username"
              required={!usesToken}
              autofocus
              value={username}
              onChange={setUsername}
            />
            <TextField
              label="Password"
              type="password"
              autocomplete="current-password"
              required={!usesToken}
              value={password}
              onChange={setPassword}
            />
          </>
        )}
        {acceptsToken && (
          <TextField
            label="Token"
            hint={
              acceptsPassword
                ? "Or paste a JWT instead."
                : "Paste a JWT from your identity provider."
            }
            type="password"
            autocomplete="off"
            required={usesToken}
            autofocus={!acceptsPassword}
            value={token}
            onChange={setToken}
          />
        )}
        {problem && <Notice tone="danger">{problem}</Notice>}
        <Button submit kind="primary">
          Sign in
        </Button>
      </form>
    </main>
  );
}
