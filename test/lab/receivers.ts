// A real mail server on each host, and an HTTP receiver. One host has the mailbox. The lab needs
// `RECEIVER_PACKAGES`.

import type { Lab } from './cluster.ts';
import { hostAddress } from './network.ts';

export const RECEIVER_PACKAGES = ['opensmtpd'];

const WEBHOOK_PORT = 8065;

const WEBHOOK = `
import http.server, json
class Hook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with open("/run/webhook.jsonl", "a") as log: log.write(json.dumps(body) + "\\n")
        self.send_response(200)
        self.end_headers()
http.server.HTTPServer(("", ${WEBHOOK_PORT}), Hook).serve_forever()
`;

export interface ReceivedNotification {
  readonly subject: string;
  readonly text: string;
}

/** Controls the lab's mail servers and webhook, and reads what they received. */
interface Receivers {
  /** The options that make `gnt-ha setup` notify both receivers. */
  readonly options: readonly string[];
  /** Configures and starts a host's mail server. systemd starts it again after a boot. */
  startOn(host: string): Promise<void>;
  startWebhook(): Promise<void>;
  stopWebhook(): Promise<void>;
  listMails(): Promise<readonly ReceivedNotification[]>;
  listPosts(): Promise<readonly ReceivedNotification[]>;
}

/** Returns the receivers of a lab, with the mailbox and the webhook on `mailHost`. */
export function receiversOn(lab: Lab, mailHost: string): Receivers {
  const address = hostAddress(mailHost);
  const read = async (file: string) => (await lab.exec(mailHost, `cat ${file} 2>/dev/null || true`)).stdout;

  return {
    options: ['--notify', 'mailto:lp@lab.test', '--notify', `http://${address}:${WEBHOOK_PORT}/hooks/SECRET`],

    async startOn(host: string): Promise<void> {
      const input =
        host === mailHost
          ? `listen on ${address}\naction "keep" mbox\nmatch from any for any action "keep"\n`
          : `action "send" relay host smtp://${address}\nmatch for any action "send"\n`;
      await lab.exec(host, 'cat >/etc/smtpd.conf; systemctl restart opensmtpd', { input });
    },

    async startWebhook(): Promise<void> {
      const start =
        'cat >/run/webhook.py; setsid python3 /run/webhook.py </dev/null >/dev/null 2>&1 & echo $! >/run/webhook.pid';
      await lab.exec(mailHost, start, { input: WEBHOOK });
      await lab.waitFor(
        'the webhook',
        () => lab.exec(mailHost, `</dev/tcp/${address}/${WEBHOOK_PORT}`),
        20_000,
      );
    },

    async stopWebhook(): Promise<void> {
      await lab.exec(mailHost, 'kill $(cat /run/webhook.pid)');
    },

    async listMails(): Promise<readonly ReceivedNotification[]> {
      const mails = (await read('/var/mail/lp')).split(/^From .*\n/m).slice(1);
      return mails.map((mail) => ({
        subject: /^Subject: (.*)$/m.exec(mail)?.[1] ?? '',
        text: mail.slice(mail.indexOf('\n\n')).trim(),
      }));
    },

    async listPosts(): Promise<readonly ReceivedNotification[]> {
      const lines = (await read('/run/webhook.jsonl')).split('\n').filter((line) => line !== '');
      return lines.map((line) => {
        const [subject = '', text = ''] = String(JSON.parse(line).text).split('```');
        return { subject: subject.trim(), text: text.trim() };
      });
    },
  };
}
