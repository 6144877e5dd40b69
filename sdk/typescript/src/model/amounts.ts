/** Exact arithmetic on amounts. */

export const AMOUNT_MAX = 2n ** 63n - 1n;
export const sum = (amounts: readonly bigint[]): bigint => amounts.reduce((total, each) => total + each, 0n);
export const min = (...amounts: bigint[]): bigint => amounts.reduce((low, each) => (each < low ? each : low));
export const max = (...amounts: bigint[]): bigint => amounts.reduce((high, each) => (each > high ? each : high));
export const dividedUp = (amount: bigint, by: bigint): bigint => (amount + by - 1n) / by;
export const ascending = (one: bigint, other: bigint): number => Number(one - other);
export const bitLength = (amount: bigint): number => (amount ? amount.toString(2).length : 0);
