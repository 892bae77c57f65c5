import { sampleShards } from './limits.js';

/** A fictional city. The tour imports these as sample data. */
export interface SampleCity {
  readonly cityId: number;
  readonly name: string;
  readonly country: string;
  readonly population: number;
}

const countries = 'AR AU BR CA CN DE EG ES FR GB ID IN IS IT JP KE MX NG NO NZ PL SE TR US ZA'.split(' ');
const prefixes = ['North ', 'South ', 'East ', 'West ', 'New ', 'Old ', ''];
const stems = ['Ash', 'Birch', 'Clay', 'Elm', 'Fern', 'Gull', 'Heath', 'Mill', 'Oak', 'Reed', 'Stone'];
const suffixes = ['bay', 'bridge', 'cliff', 'field', 'ford', 'haven', 'holm', 'mouth', 'port', 'wick'];

/** The key prefix of each country, in ascending order. */
export const countryPrefixes: readonly string[] = countries.map((country) => `city/${country}`);

/** These keys divide the cities into shards of equal size. */
export const sampleSplitKeys: string[] = countryPrefixes.filter(
  (_, index) => index > 0 && index % (countries.length / sampleShards) === 0,
);

/** Returns the same cities on every call, ordered by country. Ids start at 1 in each country. */
export function sampleCities(citiesPerCountry = 2_000): SampleCity[] {
  return countries.flatMap((country, countryIndex) =>
    Array.from({ length: citiesPerCountry }, (_, index) => {
      // Multiplying by a prime scatters consecutive ids.
      const scattered = (countryIndex * citiesPerCountry + index + 1) * 7_919;
      const name = [prefixes, stems, suffixes].map((words) => words[scattered % words.length]).join('');
      // Zipf's law: a few cities are large and most are small.
      const population = Math.round(2_000_000 / (1 + (scattered % citiesPerCountry)));
      return { cityId: index + 1, name, country, population };
    }),
  );
}

export function cityKey({ country, cityId }: SampleCity): string {
  return `city/${country}/${cityId}`;
}
