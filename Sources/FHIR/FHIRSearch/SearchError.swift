/// Why a search is not run. Messages name parameters, never the values that were searched for.
package struct SearchError: Error, Equatable, Sendable {
    package enum Kind: Sendable {
        case invalid
        case unsupported
        case tooCostly
        /// The search needs the index, which is still being built.
        case indexing
        /// An operator has switched the parameter off. Unlike `unsupported`, it fails a chain with other targets too.
        case unindexed
        /// Too much has been written since the first page.
        case expired
        /// A record fails its checksum.
        case damaged
        /// The search follows a reference to a type that the view's confinement hides.
        case forbidden
    }

    package var kind: Kind
    package var message: String

    package init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }

    static func invalid(_ name: String, _ reason: String) -> SearchError {
        SearchError(.invalid, "Search parameter '\(name)': \(reason)")
    }

    static func unsupported(_ modifier: String, of name: String) -> SearchError {
        SearchError(
            .unsupported, "Modifier ':\(modifier)' of search parameter '\(name)' is not supported")
    }

    static func forbidden(_ name: String, _ type: String) -> SearchError {
        SearchError(
            .forbidden,
            "Search parameter '\(name)' searches \(type), which needs the scope \(type).s")
    }

    static func tooCostly(_ reason: String) -> SearchError {
        SearchError(
            .tooCostly,
            "The search is too costly: \(reason). Add a parameter that few resources match, such as a "
                + "patient, an identifier or a date range")
    }
}

/// Bounds on the cost of one search.
package struct SearchLimits: Sendable {
    /// Parameters of one search, and comma-separated values of one parameter.
    package var parametersMax = 20
    package var valuesMax = 100
    /// Values of `_id`, and of all parameters together.
    package var idsMax = 1_000
    package var totalValuesMax = 3_000
    /// Links in a chain or in nested `_has`.
    package var depthMax = 4
    /// An index row costs 1, an entry `entryWork`, and a resource `resourceWork` plus 1 per 256 bytes. A unit takes
    /// about a microsecond.
    package var workMax = 5_000_000
    /// The work of `_total=estimate` on one type.
    package var estimateWorkMax = 200_000
    package static let entryWork = 4
    package static let resourceWork = 20
    /// Rows of one term are cheaper, because they are not copied.
    static let stepsPerWork = 4
    /// Index rows that are worth reading to save one entry, which is a random read.
    static let rowsPerEntry = 32
    /// Index rows of one parameter that are gathered in memory. A sort that cannot walk an index may not have more candidates.
    package var candidatesMax = 200_000
    /// Matches that a page may skip.
    package var offsetMax = 200_000
    /// Index rows read from each parameter in turn, to find the most selective one.
    package var probeRows = 256
    /// Matches of the inner part of a chain or `_has` that drive the search. With more, it filters instead.
    package var innerMatchesMax = 1_000
    /// Resources of a type that are examined one by one because they are not indexed yet.
    package var unindexedMax = 10_000
    /// Resources of other partitions that an include, a chain or an operation examines in one step.
    package var foreignMax = 10_000
    /// Changes since the first page that a later page undoes.
    package var changesMax = 1_000_000
    /// Resources that `_include` and `_revinclude` add to one page, and their stored bytes.
    package var includesMax = 5_000
    package var includedBytesMax = 32 << 20
    /// Stored bytes of the parsed resources that a search keeps instead of reading them twice.
    package var retainedBytesMax = 4 << 20

    package init() {}
}
