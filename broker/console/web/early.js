// Not a module: it runs before the first paint, so a dark page does not begin white.
try {
  document.documentElement.dataset.theme = JSON.parse(localStorage.getItem('raftmq.theme') ?? '"system"');
} catch {
  // A browser that keeps nothing shows the system's theme.
}
