// The JSON output of the commands that look must keep to json-shapes.ts, on the master and on other nodes.

import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import * as v from 'valibot';
import { runCommandLine } from '../../../src/cli/main.ts';
import type { RepairPlanView } from '../../../src/cli/repair-view.ts';
import type { StatusView } from '../../../src/cli/status-json.ts';
import { findScenario } from '../../scenarios/files.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';
import { readScenarioFile } from '../../simulator/scenario/scenario-file.ts';
import {
  CHECK_SHAPE,
  type INSTANCE_SHAPE,
  LOG_SHAPE,
  REPORT_SHAPE,
  STATUS_SHAPE,
  WHY_SHAPE,
} from './json-shapes.ts';

type DeepReadonly<T> = unknown extends T ? T : { readonly [Key in keyof T]: DeepReadonly<T[Key]> };

/** No run prints every value of a field. So `tsc` fails here if the code can print one that the shape lacks. */
function assertFits<Shape, _Printed extends DeepReadonly<Shape>>(): void {}

assertFits<Omit<v.InferOutput<typeof STATUS_SHAPE>, 'repairPlan'>, StatusView>();
assertFits<v.InferOutput<typeof INSTANCE_SHAPE>, RepairPlanView['instances'][number]>();

const SHAPES = {
  'status --all': STATUS_SHAPE,
  check: CHECK_SHAPE,
  'check --fail h2': CHECK_SHAPE,
  report: REPORT_SHAPE,
  'report --list': v.array(REPORT_SHAPE),
  'report --log': LOG_SHAPE,
  'why h1': v.tuple([WHY_SHAPE]),
  'why h4': v.tuple([WHY_SHAPE]),
  'why stale': v.tuple([WHY_SHAPE]),
};

describe('after a failure', () => {
  const printed = new Map<string, string>();
  before(async () => {
    await runScenario({
      ...readScenarioFile(findScenario('why-answers-for-an-instance-in-each-state')).scenario,
      // The scenario asks this once on the master, and once on h2.
      gntHa: async (env, args) => {
        for (const command of args.join(' ') === 'why local' ? Object.keys(SHAPES) : []) {
          const { stdout } = await runCommandLine(env, [...command.split(' '), '-o', 'json']);
          printed.set(`${env.host.nodename} ${command}`, stdout);
        }
        return { code: 0, output: '' };
      },
    });
  });

  for (const [command, shape] of Object.entries(SHAPES)) {
    it(`${command} prints exactly the documented fields`, () => {
      for (const host of ['h1', 'h2']) {
        v.parse(shape, JSON.parse(printed.get(`${host} ${command}`) ?? assert.fail(`no answer on ${host}`)));
      }
    });
  }
});
