export function parse(code: string, options: object): object;
