//! A stream of questions. Each is answered once the node's view is fresh enough for it; a question
//! that waits holds up no other, and one that can't be answered ends nothing.

use std::{collections::VecDeque, pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, stream::FuturesUnordered};
use prost::Message as _;
use tidegate_proto::decision::v1::{AuthorizeStreamRequest, AuthorizeStreamResponse};
use tidegate_service::{Caller, QUESTIONS_MAX, ServiceError};
use tonic::{Status, Streaming};

use super::{answer_or_error, decide_one, missing, order::Order, refuse, renew, wire};
use crate::context::{self, Consistency, ReadView};
use tidegate_cluster::cluster::Cluster;

/// How often the caller of a silent stream is looked at again.
const RECHECK_EVERY: Duration = Duration::from_secs(1);

/// A question whose view has become fresh enough, or did not in time.
struct Waited {
    place: u64,
    asked: AuthorizeStreamRequest,
    seen: Result<ReadView, ServiceError>,
}

/// Something that the stream has to see to.
enum Event {
    Waited(Waited),
    Asked(AuthorizeStreamRequest),
    Ended,
    Silence,
}

struct Conversation {
    cluster: Arc<Cluster>,
    caller: Caller,
    questions: Streaming<AuthorizeStreamRequest>,
    /// The caller has asked all of its questions.
    ended: bool,
    waiting: FuturesUnordered<Pin<Box<dyn Future<Output = Waited> + Send>>>,
    /// How large the waiting questions are together. No more are read while they fill one message.
    waiting_bytes: usize,
    order: Order<AuthorizeStreamResponse>,
    ready: VecDeque<AuthorizeStreamResponse>,
}

/// The answers to a stream of questions.
pub(super) fn answers(
    cluster: Arc<Cluster>,
    caller: Caller,
    questions: Streaming<AuthorizeStreamRequest>,
) -> impl Stream<Item = Result<AuthorizeStreamResponse, Status>> + Send {
    let conversation = Conversation {
        cluster,
        caller,
        questions,
        ended: false,
        waiting: FuturesUnordered::new(),
        waiting_bytes: 0,
        order: Order::default(),
        ready: VecDeque::new(),
    };
    futures::stream::try_unfold(Box::new(conversation), async |mut conversation| {
        let answer = conversation.next().await?;
        Ok(answer.map(|answer| (answer, conversation)))
    })
}

impl Conversation {
    /// The next answer; `None` once all questions have theirs. The caller is looked at again for
    /// every question, and while none comes: who is not known any more loses the stream.
    async fn next(&mut self) -> Result<Option<AuthorizeStreamResponse>, Status> {
        loop {
            if let Some(answer) = self.ready.pop_front() {
                return Ok(Some(answer));
            }
            if self.ended && self.waiting.is_empty() {
                return Ok(None);
            }
            match self.event().await? {
                Event::Asked(asked) => self.ask(asked).await?,
                Event::Waited(Waited { place, asked, seen }) => {
                    self.waiting_bytes -= asked.encoded_len();
                    let answer = self.answer(&asked, seen)?;
                    self.ready.extend(self.order.answered(place, answer, asked.in_order));
                }
                Event::Ended => self.ended = true,
                Event::Silence => {
                    renew(&self.cluster.views.load(), &mut self.caller, &self.cluster)
                        .map_err(refuse)?;
                }
            }
        }
    }

    async fn event(&mut self) -> Result<Event, Status> {
        let room = self.order.unanswered() < QUESTIONS_MAX
            && self.waiting_bytes < self.cluster.config.limits.message_bytes_max;
        tokio::select! {
            biased;
            Some(waited) = self.waiting.next() => Ok(Event::Waited(waited)),
            asked = self.questions.message(), if room && !self.ended => {
                Ok(asked?.map_or(Event::Ended, Event::Asked))
            }
            () = tokio::time::sleep(RECHECK_EVERY) => Ok(Event::Silence),
        }
    }

    /// Answers a question at once if its view is there, and else lets it wait.
    async fn ask(&mut self, asked: AuthorizeStreamRequest) -> Result<(), Status> {
        let account = self.caller.account;
        let seen = match wire::fresh_enough(&self.cluster, asked.consistency.as_ref()) {
            Ok(fresh @ (Consistency::Eventual | Consistency::Bounded(_))) => {
                context::view_of(&self.cluster, &fresh, account).await
            }
            Ok(fresh) => {
                self.waiting_bytes += asked.encoded_len();
                let (place, cluster) = (self.order.asked(), Arc::clone(&self.cluster));
                self.waiting.push(Box::pin(async move {
                    let seen = context::view_of(&cluster, &fresh, account).await;
                    Waited { place, asked, seen }
                }));
                return Ok(());
            }
            Err(error) => Err(error),
        };
        let answer = self.answer(&asked, seen)?;
        self.ready.extend(self.order.at_once(answer, asked.in_order));
        Ok(())
    }

    /// # Errors
    /// The caller may ask nothing any more, or this node decides nothing: the stream ends.
    fn answer(
        &mut self,
        asked: &AuthorizeStreamRequest,
        seen: Result<ReadView, ServiceError>,
    ) -> Result<AuthorizeStreamResponse, Status> {
        let cluster = &self.cluster;
        let (answer, evidence) = match seen {
            Ok(seen) => {
                let general = cluster.moment.of_questions(cluster);
                let insight = renew(&seen, &mut self.caller, cluster).map_err(refuse)?;
                let question = asked.question.as_ref().ok_or_else(missing);
                let answer = question
                    .and_then(|q| decide_one(cluster, &seen, &self.caller, insight, &general, q));
                let groups = seen.groups_of(self.caller.account);
                (answer, Some(wire::evidence(cluster, &seen, &groups)?))
            }
            Err(error) => {
                renew(&cluster.views.load(), &mut self.caller, cluster).map_err(refuse)?;
                (Err(error), None)
            }
        };
        if let (Some(question), Ok(answer), Some(evidence)) = (&asked.question, &answer, &evidence)
        {
            super::decided(cluster, &self.caller, question, answer, evidence);
        }
        let answer = Some(answer_or_error(answer, asked.consistency.as_ref()));
        Ok(AuthorizeStreamResponse { correlation_id: asked.correlation_id, answer, evidence })
    }
}
