npx harness app --scenario scenario.mjs --recover-within 5s \
  --workers 1 --env RAILS_ENV=production --postgres 'sh prepare.sh' \
  -- 'cd /usr/share/redmine && puma -b tcp://127.0.0.1:$PORT'
