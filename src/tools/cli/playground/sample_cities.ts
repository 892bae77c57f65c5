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
const citiesPerCountry = 4_000;

/** Returns 100,000 cities, the same on every call, ordered by country. Ids start at 1 in each country. */
export function sampleCities(): SampleCity[] {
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
