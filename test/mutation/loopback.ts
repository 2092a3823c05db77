// Preloaded into Stryker. Its LoggingServer calls `listen(callback)`, which opens a port on all interfaces, and it has
// no option for the address. Its workers connect to localhost.

import { Server } from 'node:net';

Server.prototype.listen = new Proxy(Server.prototype.listen, {
  apply: (listen, server, args) =>
    Reflect.apply(listen, server, typeof args[0] === 'function' ? [0, '127.0.0.1', ...args] : args),
});
