// Runs asynchronous work with limited concurrency.

/**
 * Calls `work` for each item, at most `limit` at a time, and returns the results in the order of the items.
 */
export async function mapWithConcurrencyLimit<Item, Result>(
  items: readonly Item[],
  limit: number,
  work: (item: Item) => Promise<Result>,
): Promise<readonly Result[]> {
  const results: Result[] = [];

  // The workers share one iterator, so each item is taken only once.
  const waiting = items.entries();
  const runWorker = async (): Promise<void> => {
    for (const [index, item] of waiting) results[index] = await work(item);
  };

  await Promise.all(Array.from({ length: limit }, runWorker));
  return results;
}
