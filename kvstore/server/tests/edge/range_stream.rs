//! `KV/RangeStream`: its pieces together are the answer of `Range` at one revision.

use kvstore_server::pb::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse};
use tonic::{Code, Status, Streaming, client::Grpc, codegen::http::uri::PathAndQuery, transport::Endpoint};

use crate::server::Store;

const KEYS: usize = 40;

async fn stream(store: &Store, request: RangeRequest) -> Result<Streaming<RangeStreamResponse>, Status> {
    let mut grpc = Grpc::new(Endpoint::from_shared(store.url().to_owned()).unwrap().connect().await.unwrap());
    grpc.ready().await.unwrap();
    let path = PathAndQuery::from_static("/etcdserverpb.KV/RangeStream");
    let request = RangeRequest { key: "k".into(), range_end: "l".into(), ..request };
    let answer = grpc.server_streaming(tonic::Request::new(request), path, tonic_prost::ProstCodec::default());
    Ok(answer.await?.into_inner())
}

async fn next(pieces: &mut Streaming<RangeStreamResponse>) -> Option<RangeResponse> {
    pieces.message().await.unwrap()?.range_response
}

#[tokio::test(flavor = "multi_thread")]
async fn pieces_have_each_key_once_and_no_later_change() {
    let store = Store::plain();
    let (mut client, key) = (store.client().await, |number: usize| format!("k{number:02}"));
    for number in 0..KEYS {
        client.put(key(number), vec![b'x'; 500_000], None).await.unwrap();
    }
    for (limit, wanted) in [(0, KEYS), (25, 25)] {
        let mut pieces = stream(&store, RangeRequest { limit, ..RangeRequest::default() }).await.unwrap();
        let mut all = vec![next(&mut pieces).await.unwrap()];
        let later = client.put("k99", "", None).await.unwrap().header().unwrap().revision();
        while let Some(piece) = next(&mut pieces).await {
            all.push(piece);
        }
        let keys: Vec<_> = all.iter().flat_map(|piece| &piece.kvs).map(|kv| String::from_utf8_lossy(&kv.key)).collect();
        assert_eq!(keys, (0..wanted).map(key).collect::<Vec<_>>());
        let last = all.last().unwrap();
        assert!(all.len() > 2, "{} pieces", all.len());
        assert_eq!((last.count, last.more, last.header.unwrap().revision), (KEYS as i64, wanted < KEYS, later - 1));
        client.delete("k99", None).await.unwrap();
    }
    let sorted = stream(&store, RangeRequest { sort_target: 1, ..RangeRequest::default() }).await;
    assert_eq!(sorted.unwrap_err().code(), Code::Unimplemented);
}
