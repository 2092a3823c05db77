// Validates the IP addresses that go into firewall rules and socket filters.

/** Returns the address family as nft names it, or undefined if the text is not a single IP address. */
export function addressFamily(address: string): 'ip' | 'ip6' | undefined {
  const octets = address.split('.');
  const isIpv4 =
    octets.length === 4 && octets.every((octet) => /^\d{1,3}$/.test(octet) && Number(octet) <= 255);
  if (isIpv4) return 'ip';

  const isIpv6 = /^[0-9a-f:]{2,39}$/i.test(address) && address.split(':').length > 2;
  return isIpv6 ? 'ip6' : undefined;
}
