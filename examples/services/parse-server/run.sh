npx harness app --scenario scenario.mjs --recover-within 5s \
  --postgres empty \
  -- 'node node_modules/parse-server/bin/parse-server --appId shop --masterKey test --allowClientClassCreation true --databaseURI $DATABASE_URL'
