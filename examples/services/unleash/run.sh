npx harness app --scenario scenario.mjs --recover-within 10s \
  --postgres empty --env DATABASE_SSL=false --env CHECK_VERSION=false --env SEND_TELEMETRY=false --env AUTH_TYPE=none \
  -- node server.js
