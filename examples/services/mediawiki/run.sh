npx harness app --scenario scenario.mjs --recover-within 5s \
  --postgres 'sh prepare.sh' \
  -- 'php -S 127.0.0.1:$PORT -t wiki'
