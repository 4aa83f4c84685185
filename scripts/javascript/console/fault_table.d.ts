// The console's server generates this module from `table_json` (console/app.py).
export const FAULTS: {
  name: string;
  description: string;
  victims: "processes" | "nodes" | "links" | "requests";
  parameters: {
    name: string;
    type: string;
    description: string;
    minimum: number | null;
    maximum: number | null;
    default: unknown;
    is_required: boolean;
    choices: string[];
  }[];
}[];
