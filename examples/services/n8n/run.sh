npx harness app --scenario scenario.mjs --recover-within 5s \
  --workers 1 --postgres empty \
  -- sh start.sh
