npx harness app --virtual --schedules 5 --postgres schema.sql \
  --request 'POST /graphql' --data '{"query":"mutation { createOrder(input: {order: {id: \"{id}\"}}) { order { id } } }"}' \
  -- 'node node_modules/postgraphile/cli.js --connection $DATABASE_URL --port $PORT --retry-on-init-fail'
