/// What the pages of drills and recoveries share.
package enum HTML {
    private static let style = """
        body{font:16px/1.5 system-ui,sans-serif;color:#212b32;max-width:62rem;margin:2rem auto;padding:0 1rem}
        h1{margin-bottom:0}h2{margin-top:2rem}code{overflow-wrap:anywhere;font-size:.85em}
        table{border-collapse:collapse;width:100%}th,td{text-align:left;vertical-align:top;padding:.4rem .6rem;\
        border-bottom:1px solid #d8dde0}td{overflow-wrap:anywhere}th,b{white-space:nowrap}
        .pass{color:#006747}.warn{color:#8a5a00}.fail{color:#d5281b}.note{color:#4c6272}
        .figures{display:flex;flex-wrap:wrap;gap:1rem}.figures p{flex:1 1 14rem;margin:0;padding:1rem;\
        background:#f0f4f5}.figures b{display:block;font-size:2rem}svg{width:100%;height:auto}svg text{font-size:13px}
        """

    package static func head(title: String) -> String {
        """
        <!doctype html>
        <html lang=en>
        <meta charset=utf-8>
        <meta name=viewport content="width=device-width,initial-scale=1">
        <meta http-equiv=Content-Security-Policy content="default-src 'none'; style-src 'unsafe-inline'">
        <title>\(title)</title>
        <style>\(Self.style)</style>
        """
    }
}

package func htmlEscaped(_ text: String) -> String {
    text.unicodeScalars.map {
        "&<>\"'".unicodeScalars.contains($0) ? "&#\($0.value);" : String($0)
    }.joined()
}
