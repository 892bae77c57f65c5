import type { ReplicaSurvey, StoreCommand, SurveyReplicas } from '../../src/gen/skerry/v1/placement.js';
import { surveysMax } from '../limits.js';
import type { SurvivingReplica } from './shard_groups.js';

/** A request to several stores to report their replicas, and the responses so far. */
export interface Survey {
  readonly surveyId: number;
  readonly replicas: SurvivingReplica[];
  /** The stores whose response is not complete yet. */
  readonly missing: Set<number>;
}

export interface ReplicaSurveysOptions {
  readonly send: (storeId: number, command: StoreCommand) => void;
  readonly newId: () => number;
  /** Called when a response arrives. */
  readonly onResponse: () => void;
}

/** Collects the stores' reports on their replicas, from which a recovery is planned. */
export class ReplicaSurveys {
  readonly #options: ReplicaSurveysOptions;
  readonly #running = new Map<number, Survey>();

  constructor(options: ReplicaSurveysOptions) {
    this.#options = options;
  }

  /** Starts a survey, which the caller must end(). Returns null if too many are running. */
  begin(storeIds: readonly number[], deadStoreIds: readonly number[], full?: SurveyReplicas['full']): Survey | null {
    if (this.#running.size >= surveysMax) return null;
    const surveyId = this.#options.newId();
    const survey: Survey = { surveyId, replicas: [], missing: new Set(storeIds) };
    this.#running.set(surveyId, survey);
    const value = { surveyId, deadStoreIds: [...deadStoreIds], full };
    for (const storeId of storeIds) {
      this.#options.send(storeId, { commandId: surveyId, command: { $case: 'surveyReplicas', value } });
    }
    return survey;
  }

  onSurveyResult(storeId: number, { surveyId, replicas, last }: ReplicaSurvey): void {
    const survey = this.#running.get(surveyId);
    if (survey?.missing.has(storeId) !== true) return;
    for (const replica of replicas) survey.replicas.push({ storeId, replica });
    if (last) survey.missing.delete(storeId);
    this.#options.onResponse();
  }

  end({ surveyId }: Survey): void {
    this.#running.delete(surveyId);
  }
}
