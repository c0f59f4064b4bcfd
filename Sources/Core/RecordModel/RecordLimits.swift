/// What one request of `spine.v1.Records` may hold; each refusal names its limit.
package struct RecordLimits: Hashable, Sendable {
    /// Of one record's value: `--max-record-bytes`.
    package var valueBytesMax = 8 << 20
    package static let keyBytesMax = 4 << 10
    package static let writesMax = 1_000
    package static let conditionsMax = 16
    package static let termsMax = 1_024
    /// Of a term's name, and of its value.
    package static let termBytesMax = 4 << 10
    package static let contentTypeBytesMax = 255
    /// Of the name of a version's author, in UTF-8.
    package static let actorBytesMax = 255
    package static let sessionSecondsDefault: Int64 = 60
    package static let sessionSecondsMax: Int64 = 86_400

    /// Of a query.
    package static let clausesMax = 16
    /// Of a clause.
    package static let alternativesMax = 64
    /// Records or versions in a page.
    package static let pageDefault = 100
    package static let pageMax = 1_000
    /// What gRPC's clients take unless told otherwise is 4 MiB.
    package static let pageBytesDefault = 3 << 20
    package static let pageBytesMax = 32 << 20
    package static let stalenessSecondsMax: Int64 = 86_400

    /// Of one message of a pipeline.
    package static let operationsMax = 1_000

    /// Between progress messages of a feed.
    package static let progressSecondsDefault: Int64 = 10
    package static let progressSecondsMax: Int64 = 3_600

    package init() {}
}
