export const items = new Set();
const outbox = new Set();
let socket;

export function add(item) {
  items.add(item);
  outbox.add(item);
  flush();
}

function flush() {
  if (socket.readyState !== WebSocket.OPEN || outbox.size === 0) return;
  socket.send(JSON.stringify([...outbox]));
  // Bug: send() only queues the frame. If the connection breaks now, the items are never sent again.
  outbox.clear();
}

function connect() {
  socket = new WebSocket("wss://list.example/items");
  socket.onopen = flush;
  socket.onclose = () => setTimeout(connect, 1000);
  socket.onmessage = ({ data }) => {
    for (const item of JSON.parse(data)) items.add(item);
  };
}

connect();
