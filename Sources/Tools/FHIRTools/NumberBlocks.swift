import Foundation
import NIOHTTP1

/// A block of NHS numbers, as the server reports it.
package struct NumberBlockSummary: Codable, Sendable {
    package var block: String
    package var status: String
    package var next: String?
    package var remaining: Int
}

extension Servers {
    package enum NumberBlockRequest: Sendable {
        case list
        case add(String)
        case retire(String)
    }

    /// Blocks until the server has responded.
    ///
    /// - Returns: all blocks after the request.
    package func numberBlocks(_ request: NumberBlockRequest) throws -> [NumberBlockSummary] {
        let (method, path): (HTTPMethod, String) =
            switch request {
            case .list: (.GET, "")
            case .add(let block): (.PUT, escaped(block))
            case .retire(let block): (.DELETE, escaped(block))
            }
        let response = try beside("/personal-demographics/number-blocks").send(
            method, path)
        guard response.isSuccess,
            let blocks = try? JSONDecoder().decode(
                [String: [NumberBlockSummary]].self, from: Data(response.body))["blocks"]
        else { throw ToolError(response.cause) }
        return blocks
    }
}
