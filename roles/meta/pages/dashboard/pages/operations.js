// Everything that can be done to the cluster, found by a word of the task. What has no button elsewhere has its form here.

import { describe } from "./api.js";
import { alertOf, button, element, input, labelled, section } from "./dom.js";
import { openForm } from "./forms.js";

export const title = "All commands";

export async function show(holder, [wanted = ""], query) {
  const { paths, tags } = await describe();
  const operations = Object.values(paths).map(({ post }) => post).filter((post) =>
    post !== undefined && !post.tags.includes("Session")
  );
  const search = input(
    { type: "search", placeholder: "disk, rename, slow, ..." },
    query.get("word") ?? "",
  );
  const list = element("div", { className: "operations" });
  const draw = () => {
    const words = search.value.toLowerCase().split(/\s+/).filter((word) => word !== "");
    const fits = ({ operationId, summary, description = "" }) => {
      const text = `${operationId} ${summary} ${description}`.toLowerCase();
      return words.every((word) => text.includes(word));
    };
    list.replaceChildren(...tags.flatMap(({ name }) => {
      const own = operations.filter((post) => post.tags.includes(name) && fits(post));
      if (own.length === 0) return [];
      return [
        section(name, [element(
          "ul",
          {},
          own.map(({ operationId, summary }) =>
            element("li", {}, [
              button(operationId, () => void openForm(operationId), "link"),
              element("span", { text: ` ${summary}` }),
            ])
          ),
        )]),
      ];
    }));
    if (list.childElementCount === 0) {
      list.append(element("p", { text: "No matching commands." }));
    }
  };
  search.addEventListener("input", draw);
  holder.replaceChildren(
    element("h2", { text: "All commands", className: "title" }),
    element("div", { className: "tools" }, [labelled("Search", search)]),
    list,
  );
  draw();
  search.focus();
  if (operations.some(({ operationId }) => operationId === wanted)) await openForm(wanted);
  else if (wanted !== "") list.before(alertOf(`There is no command "${wanted}".`));
}
