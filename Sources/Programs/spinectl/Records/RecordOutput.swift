import Foundation
import SpineClient

/// A record as JSON: a key-value, and what etcd does not have.
struct RecordOutput: Encodable {
    struct Term: Encodable {
        var name: Data
        var value: Data
    }
    var record: SpineRecord

    init(_ record: SpineRecord) { self.record = record }

    private enum CodingKeys: String, CodingKey {
        case terms
        case contentType = "content_type"
    }

    func encode(to encoder: any Encoder) throws {
        try KeyValueOutput(record.keyValue).encode(to: encoder)
        var more = encoder.container(keyedBy: CodingKeys.self)
        try more.encode(record.contentType, forKey: .contentType)
        try more.encode(
            record.terms.map { Term(name: Data($0.name), value: Data($0.value)) }, forKey: .terms)
    }
}
