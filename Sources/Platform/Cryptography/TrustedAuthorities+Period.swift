import COpenSSL

extension TrustedAuthorities {
    /// The period around a time in which `chain(of:through:at:)` has one result for these certificates. In it, none of
    /// them and no authority becomes valid or expires. Times are in seconds since 1970.
    package func steadyPeriod(of others: [X509Certificate], around time: Int) -> Range<Int> {
        var (start, end): (Int, Int) = (.min, .max)
        for each in certificates + others {
            let first: Int = X509Certificate.seconds(X509_get0_notBefore(each.certificate)) ?? 0
            let last: Int = each.expiry
            // Versions of libcrypto differ on whether a bound itself is valid, so each is a period of its own.
            for change in [first, first + 1, last, last + 1] {
                if change <= time { start = max(start, change) } else { end = min(end, change) }
            }
        }
        return start..<end
    }
}
