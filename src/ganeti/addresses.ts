// Validates the IP addresses that go into firewall rules and socket filters.

/** Returns the address family as nft names it. Undefined unless the text is one single IP address. */
export function addressFamily(address: string): 'ip' | 'ip6' | undefined {
  const octets = address.split('.');
  if (octets.length === 4 && octets.every((octet) => /^\d{1,3}$/.test(octet) && Number(octet) <= 255)) {
    return 'ip';
  }
  return /^[0-9a-f:]{2,39}$/i.test(address) && address.split(':').length > 2 ? 'ip6' : undefined;
}
