import Foundation
import NIOHTTP1

/// The records that were written during merges and await a review, as `Patient/$merge-review` lists them.
package struct MergeReviewList: Encodable, Sendable {
    package struct Entry: Encodable, Sendable {
        package var patient: String
        package var record: String
        package var merged: String?
        package var separated: String?
    }

    package var records: [Entry] = []
    /// The patients whose lists are still incomplete.
    package var pending: [String] = []
}

package struct MergeReviewOutcome: Encodable, Sendable {
    package var cleared: Int
    package var remaining: Int
}

private struct Parameter: Decodable {
    var name: String
    var valueString: String?
    var valueInstant: String?
    var valueInteger: Int?
    var part: [Parameter]?

    subscript(name: String) -> String? {
        part?.first { $0.name == name }.flatMap { $0.valueString ?? $0.valueInstant }
    }
}

private struct Parameters: Decodable {
    var parameter: [Parameter]?
}

/// Both block until the server has responded.
extension Servers {
    /// - Parameter patient: an id or an NHS number; nil for all.
    package func mergeReviews(of patient: String?) throws -> MergeReviewList {
        let path: String = "Patient/\(patient.map { escaped($0) + "/" } ?? "")$merge-review"
        var (list, page) = (MergeReviewList(), String?.none)
        repeat {
            let found = try parameters(.GET, path + (page.map { "?page=\(escaped($0))" } ?? ""))
            for each in found where each.part != nil {
                // A base that only follows PDS names no patient by itself.
                let patient: String = each["patient"] ?? ""
                guard let record = each["record"] else {
                    list.pending.append(patient)
                    continue
                }
                list.records.append(
                    .init(
                        patient: patient, record: record, merged: each["merged"],
                        separated: each["separated"]))
            }
            page = found.first { $0.name == "next" }?.valueString
        } while page != nil
        return list
    }

    /// - Parameter records: none for all.
    package func endMergeReview(of records: [String], patient: String) throws -> MergeReviewOutcome
    {
        let query: String =
            records.isEmpty
            ? "all=true" : records.map { "record=\(escaped($0))" }.joined(separator: "&")
        let found = try parameters(.POST, "Patient/\(escaped(patient))/$merge-reviewed?\(query)")
        guard let cleared = found.first(where: { $0.name == "cleared" })?.valueInteger,
            let remaining = found.first(where: { $0.name == "remaining" })?.valueInteger
        else { throw ToolError("the response does not say how many records were cleared") }
        return MergeReviewOutcome(cleared: cleared, remaining: remaining)
    }

    private func parameters(_ method: HTTPMethod, _ path: String) throws -> [Parameter] {
        let response = try send(method, path)
        guard response.isSuccess,
            let body = try? JSONDecoder().decode(Parameters.self, from: Data(response.body))
        else { throw ToolError(response.cause) }
        return body.parameter ?? []
    }
}
