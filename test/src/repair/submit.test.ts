import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type LuxiCall, LuxiError } from '../../../src/ganeti/luxi.ts';
import { failover } from '../../../src/ganeti/opcodes.ts';
import { type JobRequest, submitAll } from '../../../src/repair/submit.ts';

const WHY = { source: 'gnt-ha:repair:id', text: 'it is so', nowMs: 1 };

function jobRequest(name: string): JobRequest {
  return {
    of: { what: 'tags', on: { object: 'instance', name } },
    ops: () => [failover(name, { kind: 'secondary' }, WHY)],
  };
}

function shown(attempts: Awaited<ReturnType<typeof submitAll>>): readonly unknown[] {
  return attempts.map((one) => ('job' in one ? [one.on.name, one.job] : [one.on.name, one.known, one.text]));
}

const refused = (method: string): LuxiError =>
  new LuxiError({ kind: 'rejected', method, className: 'GenericError', args: ['no'] });

describe('the jobs of a pass', () => {
  it('are submitted in one call, and a rejected job does not block the others', async () => {
    const calls: string[] = [];
    const call: LuxiCall = async (method) => {
      calls.push(method);
      return [
        [true, 11],
        [false, 'no such instance'],
        [true, 12],
      ];
    };
    assert.deepEqual(shown(await submitAll(call, ['a', 'b', 'c'].map(jobRequest))), [
      ['a', 11],
      ['b', true, 'no such instance'],
      ['c', 12],
    ]);
    assert.deepEqual(calls, ['SubmitManyJobs']);
  });

  it('are submitted without a job that has an invalid instance name', async () => {
    const call: LuxiCall = async (_, [jobs]) =>
      (jobs as readonly unknown[]).map((__, index) => [true, index + 1]);
    const [first, second] = shown(await submitAll(call, [jobRequest('two names'), jobRequest('b')]));
    assert.deepEqual(first, ['b', 1]);
    assert.match(String(second), /^two names,true,.*Nothing was sent to Ganeti/);
  });

  it('are submitted one by one if luxid rejects the common call', async () => {
    const call: LuxiCall = async (method, args) => {
      const [jobs] = args as readonly (readonly unknown[])[];
      if (jobs?.length !== 1 || JSON.stringify(args).includes('"b"')) throw refused(method);
      return [[true, 7]];
    };
    assert.deepEqual(shown(await submitAll(call, ['a', 'b', 'c'].map(jobRequest))), [
      ['a', 7],
      ['b', true, 'ganeti-luxid refused SubmitManyJobs: GenericError: no'],
      ['c', 7],
    ]);
  });

  it('are reported as not confirmed if luxid does not answer', async () => {
    const call: LuxiCall = async (method) => {
      throw new LuxiError({ kind: 'closed', method, received: 0, message: 'gone' });
    };
    const attempts = await submitAll(call, ['a', 'b'].map(jobRequest));
    assert.deepEqual(
      attempts.map((one) => 'known' in one && one.known),
      [false, false],
    );
  });

  it('cause no call to luxid if there are none', async () => {
    const call: LuxiCall = () => assert.fail('asked');
    assert.deepEqual(await submitAll(call, []), []);
  });
});
