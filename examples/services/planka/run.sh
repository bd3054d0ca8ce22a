npx harness app --virtual --schedules 5 --workers 1 --env NODE_ENV=production \
  --postgres "node db/init.js && psql -c \"update user_account set api_key_hash = encode(sha256('test-key'), 'hex')\"" \
  --request 'POST /api/projects' --header 'X-Api-Key: test-key' --data '{"type":"private","name":"project {id}"}' -- node app.js --prod
