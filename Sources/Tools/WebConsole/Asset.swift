import CConsoleAssets
import NIOCore
import RPC

/// A file of Sources/Tools/CConsoleAssets/page.
struct Asset: Sendable {
    private let contentType: String
    private let content: ByteBuffer

    private static let all: [String: Asset] = {
        var assets: [String: Asset] = [:]
        for index in 0..<console_asset_count() {
            let asset = console_asset_at(index)
            assets[String(cString: asset.name)] = Asset(
                contentType: String(cString: asset.content_type),
                content: ByteBuffer(
                    bytes: UnsafeBufferPointer(start: asset.bytes, count: asset.size))
            )
        }
        return assets
    }()

    static func named(_ name: String) -> Asset? { all[name.isEmpty ? "index.html" : name] }

    var response: HTTP1Response {
        HTTP1Response(status: 200, headers: [("content-type", contentType)], body: content)
    }
}
