import assert from "node:assert/strict";
import { test } from "node:test";
import { withControls } from "./advice.ts";

test("advice names the console's controls, and keeps commands that it has none for", () => {
  assert.equal(
    withControls("Keys wait. proglog group describe shows why: use proglog group skip."),
    "Keys wait. The group’s page shows why: use the Skip button.",
  );
  const other = "Run proglog cluster remove b. proglog group future helps too.";
  assert.equal(withControls(other), other);
});

test("pages are opened, and buttons are used", () => {
  assert.equal(
    withControls("Run proglog group describe, or run proglog group skip. Run proglog group retry."),
    "Open the group’s page, or use the Skip button. Use the Retry button.",
  );
  assert.equal(
    withControls("Look with proglog group describe, and resume it with proglog group resume."),
    "Look on the group’s page, and resume it with the Resume button.",
  );
});
