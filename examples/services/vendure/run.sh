npx harness app --scenario scenario.mjs --recover-within 5s \
  --workers 1 --postgres empty --env VENDURE_DISABLE_TELEMETRY=true \
  -- node server.js
