// The parts of the explorer that features declare (`Explorer` in market/feature.py). The server lists them in declared.js.
//
// The script of each, in pages/, exports:
//   default                        its pages
//   decisionSubject(line)          the terms of an open decision, as rows of a record
//   decisionForms(line, party)     optional: the forms that answer it (signing/answer.js), or a promise of them
//   instrumentBlocks(name, terms)  optional: [title, body] pairs for a security's page; `terms` promises its share terms

import declared from "./declared.js";

export const EXTENSIONS = declared;

export const scriptOf = ({ script }) => import(`./pages/${script}.js`);

/** The extension that explains a task on the page of open decisions, if there is one. */
export const deciding = (task) => EXTENSIONS.find(({ tasks }) => tasks.includes(task.what));
