npx harness app --virtual --schedules 5 --env DB_CLIENT=pg --env JWT_SECRET=only-a-test --env DISALLOW_ANONYMOUS_LINKS=false \
  --postgres 'DB_CLIENT=pg DB_HOST=$PGHOST DB_PORT=$PGPORT DB_NAME=$PGDATABASE DB_PASSWORD=$PGPASSWORD npx knex migrate:latest' \
  --request 'POST /api/links' --data '{"target":"https://192.0.2.1/{id}"}' -- node server/server.js
