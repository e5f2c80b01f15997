# New advisories appear without any change to the code, so this workflow is separate from `test`.
name: audit

on:
  schedule:
    - cron: "43 4 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - run: npm ci --ignore-scripts
      - run: npm run audit
      # Users stay exposed until a fix on the default branch is released.
      - name: Audit the latest release
        if: ${{ !cancelled() }}
        run: |
          scope=$(jq -er .release.npmScope package.json)
          if [ -z "$scope" ]; then echo "Nothing is published yet."; exit; fi
          npm install --ignore-scripts --no-audit --prefix "$RUNNER_TEMP/latest" "$scope/proglog@latest"
          latest="$RUNNER_TEMP/latest/node_modules/$scope/proglog"
          npm run audit -- "$latest/dist/bundle/sbom.cdx.json" "$latest/deploy/aws/package-lock.json"
