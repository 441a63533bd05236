import type { ComponentChildren } from "preact";
import type { Paged } from "~/api/http";
import { formatNumber } from "~/core/format";
import type { Query } from "~/state/query";
import { setParams, useParams } from "~/state/router";
import { PAGE_SIZE, usePageNumber } from "~/state/summary";
import { Empty, Loaded } from "./states";

export interface Column<Row> {
  title: string;
  cell: (row: Row) => ComponentChildren;
  /** `text` wraps, and takes a whole line on a phone. */
  kind?: "number" | "text" | "actions";
}

interface TableProps<Row> {
  columns: (Column<Row> | false)[];
  rows: Row[];
  getKey: (row: Row) => string | number;
}

/** A table. On a phone, each row becomes a block of labelled values. */
export function Table<Row>({ columns, rows, getKey }: TableProps<Row>) {
  const shown = columns.filter((column) => column !== false);
  return (
    <div class="table">
      <table>
        <thead>
          <tr>
            {shown.map(({ title, kind }) => (
              <th key={title} class={kind}>
                <span>{title}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={getKey(row)}>
              {shown.map(({ title, kind, cell }) => (
                <td key={title} class={kind} data-title={title}>
                  {cell(row) || null}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface PagedTableProps<Row> {
  list: Query<Paged<Row>>;
  columns: TableProps<Row>["columns"];
  empty: ComponentChildren;
  getKey?: (row: Row) => string;
}

/** A list that the server searches and pages. */
export function PagedTable<Row extends { ID?: string; Name: string }>(props: PagedTableProps<Row>) {
  const { getKey = (row) => row.ID ?? row.Name } = props;
  const { search } = useParams();
  const empty = search ? (
    <Empty icon="search" title={`Nothing matches “${search}”`} />
  ) : (
    props.empty
  );
  return (
    <Loaded query={props.list}>
      {({ Items, Total }) =>
        Total === 0 ? (
          empty
        ) : (
          <>
            <Table columns={props.columns} rows={Items} getKey={getKey} />
            <Pager total={Total} />
          </>
        )
      }
    </Loaded>
  );
}

export function Pager({ total }: { total: number }) {
  const page = usePageNumber();
  const lastPage = Math.ceil(total / PAGE_SIZE);
  if (page === 1 && lastPage === 1) return null;
  const range = [(page - 1) * PAGE_SIZE + 1, Math.min(page * PAGE_SIZE, total)];
  return (
    <footer>
      <span>
        {page > lastPage ? "None" : range.map(formatNumber).join("–")} of {formatNumber(total)}
      </span>
      <div class="row">
        <button
          type="button"
          disabled={page === 1}
          onClick={() => setParams({ page: Math.min(page - 1, lastPage) })}
        >
          Previous
        </button>
        <button
          type="button"
          disabled={page >= lastPage}
          onClick={() => setParams({ page: page + 1 })}
        >
          Next
        </button>
      </div>
    </footer>
  );
}
