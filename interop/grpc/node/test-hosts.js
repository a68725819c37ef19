// In the place of lines in /etc/hosts, which would need root: all names below .test are 127.0.0.2.
'use strict';
const dns = require('node:dns/promises');

const { lookup } = dns;
dns.lookup = (name, options) => lookup(name.endsWith('.test') ? '127.0.0.2' : name, options);
