npx harness app --scenario scenario.mjs --recover-within 5s \
  --postgres 'DB_CONNECTION_STRING=$DATABASE_URL node node_modules/@directus/api/dist/cli/run.js bootstrap' \
  -- 'REDIS=$REDIS_URL DB_CONNECTION_STRING=$DATABASE_URL node node_modules/@directus/api/dist/cli/run.js start'
