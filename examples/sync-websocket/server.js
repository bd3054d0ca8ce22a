const items = new Set();
const sockets = new Set();

export function accept(socket) {
  sockets.add(socket);
  socket.send(JSON.stringify([...items]));
  socket.onclose = () => sockets.delete(socket);
  socket.onmessage = ({ data }) => {
    for (const item of JSON.parse(data)) items.add(item);
    for (const each of sockets) each.send(data);
  };
}
