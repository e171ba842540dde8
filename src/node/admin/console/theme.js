// Light and dark. The system's preference applies until the user chooses.

const KEY = "kontiki.theme";

export function restoreTheme() {
  const chosen = localStorage.getItem(KEY);
  if (chosen) document.documentElement.dataset.theme = chosen;
}

export function toggleTheme() {
  const preferred = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  localStorage.setItem(KEY, (document.documentElement.dataset.theme ?? preferred) === "dark" ? "light" : "dark");
  restoreTheme();
}
